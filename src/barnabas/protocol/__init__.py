"""Schema catalogue, message codecs, frames and record batches. Does no network or log I/O."""
