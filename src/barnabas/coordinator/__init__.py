"""The group, share and transaction coordinators."""
