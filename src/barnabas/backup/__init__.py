"""`barnabas backup`: `running` or `stopped` describes the source, and `destination` writes the copy."""
