"""The schema registry, and the encoding and decoding of records that carry a schema id.

`records` is the format of the `_schemas` topic and `state` its replay. `api` and `changes` serve REST
requests from that state, and `formats` implements Avro, Protobuf and JSON Schema. Only `store`, `client`,
`formats.protoc` and `formats.worker` do I/O.
"""
