"""The runtime shared by all coordinators."""
