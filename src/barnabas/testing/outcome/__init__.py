"""Reads the table rows and HTTP requests that a service produces, so that exploration can compare runs."""
