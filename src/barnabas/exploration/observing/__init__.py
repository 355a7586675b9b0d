"""What exploration records of a test run: the brokers' events, and the service's tables and HTTP requests."""
