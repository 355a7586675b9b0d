"""Reruns a test with one fault after another, and waits in each run until the service is done."""
