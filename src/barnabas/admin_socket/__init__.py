"""The commands of the admin socket, such as health, statistics, explain and fault injection."""
