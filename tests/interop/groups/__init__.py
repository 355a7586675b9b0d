"""Consumer groups of real clients: the member programs, their processes, and a history checker."""
