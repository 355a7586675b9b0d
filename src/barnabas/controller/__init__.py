"""The embedded controller, which writes the metadata of a standalone broker or a test cluster."""
