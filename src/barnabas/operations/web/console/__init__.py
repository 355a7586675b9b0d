"""The web console: server-rendered pages in the web process.

Topics, records and groups are read and changed over the Kafka protocol with the user's credentials, so the
broker enforces its own ACLs. What the protocol lacks comes from the admin socket.
"""
