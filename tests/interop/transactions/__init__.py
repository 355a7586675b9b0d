"""A transactional topic copier, and a reader for its output."""
