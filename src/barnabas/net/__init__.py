"""The broker's event loop, listeners, inbound and outbound connections, TLS and admin socket."""
