"""Errors of authentication. Their texts never contain a secret."""


class SecurityConfigError(ValueError):
    """Security settings that cannot be used."""


class AuthenticationError(Exception):
    """A login failed. The text may be sent to the peer."""


class RetriableLoginError(AuthenticationError):
    """A login failed, but the next may succeed: the identity provider is down, or a token was outdated."""
