"""One file at a time is damaged, on a standalone broker and in a cluster."""
