"""Places new logs, and moves logs between log directories (KIP-113)."""
