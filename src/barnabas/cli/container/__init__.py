"""Programs that only the container image installs: its entrypoint, its health check and Kafka's scripts."""
