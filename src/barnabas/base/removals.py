"""Why a coordinator removes a member, where the diagnosis of a group depends on the reason."""

from enum import StrEnum


class Removal(StrEnum):
    """The values are part of the admin socket's responses."""

    SESSION_EXPIRED = "its session expired"
