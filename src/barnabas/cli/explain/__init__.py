"""`barnabas explain`: how a request would be served, by a running broker or from its data directories."""
