"""Group scenarios as text: the members' requests, their responses, and the records written."""
