"""The requests that brokers send to the embedded controller of a test or development cluster."""
