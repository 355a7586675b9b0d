"""The `.barnabas-*` files in a partition's directory: what its other files cannot show.

Apache Kafka and earlier releases ignore them and may change the log, so none is believed on its own.
"""
