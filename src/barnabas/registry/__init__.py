"""The schema registry, and the encoding and decoding of records that carry a schema id.

`records` and `state` are the `_schemas` topic and what it means. `api` and `changes` respond to REST requests
from that state, and `formats` knows Avro, Protobuf and JSON Schema. Only `store`, `client`,
`formats.protoc` and `formats.worker` do I/O.
"""
