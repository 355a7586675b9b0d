"""Request handlers, one module per API, and the dispatcher that calls them."""
