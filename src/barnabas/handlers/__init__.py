"""The dispatcher, its authentication, ACL and quota checks, and the handler of each API."""
