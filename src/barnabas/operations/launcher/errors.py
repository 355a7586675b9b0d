"""The launcher's exception."""


class LaunchError(Exception):
    """The cluster cannot start; the message is one line for the user."""
