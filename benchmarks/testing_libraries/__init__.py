"""Startup of a test broker through the Java, Go and Node.js libraries, relative to the Python fixture."""
