"""A log's producer state, and how it is restored after a restart (KIP-98)."""
