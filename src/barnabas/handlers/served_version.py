"""The route, codec and counters of one API version, so that a request finds them with one lookup."""

from typing import TYPE_CHECKING

from barnabas.base.limits import INLINE_ENTRIES_MAX
from barnabas.handlers.refusals import MEMBER_APIS
from barnabas.handlers.request_times import RequestTimes
from barnabas.handlers.seats import Seats
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.frames import response_header_packer
from barnabas.timing.steps import StepRunner

if TYPE_CHECKING:
    from barnabas.handlers.routes import Handle, Route
    from barnabas.protocol.codec_runtime import Codec


class ServedVersion:
    """The route, decoder and request counters of one API version.

    Args:
        api_version: -1 for all unsupported versions.
        seats: shared by all versions of the API.

    Attributes:
        decode: see `Message.decoder`. None for an unsupported version, to which only ApiVersions sends a
            response (KIP-511).
        pack_header: returns the response header for a correlation id.
        followers: a copy that counts the fetches of followers separately, once there are any.
        guarded_handle: runs in place of the route's handler when there are ACLs or quotas to check first.
    """

    __slots__ = (
        "bytes_max",
        "chunking",
        "decode",
        "followers",
        "guarded_handle",
        "inline_entries_max",
        "is_commit",
        "is_of_members",
        "pack_header",
        "route",
        "seats",
        "steps",
        "times",
    )

    def __init__(
        self, route: Route, api_version: int, steps: StepRunner | None = None, seats: Seats | None = None
    ) -> None:
        self.seats = seats
        self.steps = steps or StepRunner()
        bound = route.bound
        self.bytes_max = bound.bytes_max
        self.inline_entries_max = min(bound.entries_max, INLINE_ENTRIES_MAX)
        fitting = [one for one in bound.chunkings if one.first_version <= api_version]
        self.chunking = fitting[-1] if fitting else None
        self.route = route
        self.is_of_members = route.spec.key in MEMBER_APIS
        self.is_commit = route.spec.key in (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT)
        is_served = api_version in route.versions
        self.decode: Codec | None = route.request.decoder(api_version) if is_served else None
        self.pack_header = response_header_packer(route.spec.key, api_version)
        self.times = RequestTimes(route.spec.key, api_version)
        self.followers: ServedVersion | None = None
        self.guarded_handle: Handle | None = None

    def guard(self, handle: Handle | None) -> None:
        """Set `guarded_handle`, also for the fetches of followers."""
        self.guarded_handle = handle
        if self.followers is not None:
            self.followers.guarded_handle = handle

    def for_followers(self) -> ServedVersion:
        """Return a copy with separate counters for followers' fetches, created on first use."""
        if self.followers is None:
            self.followers = ServedVersion(self.route, self.times.api_version, self.steps, self.seats)
            self.followers.followers = self.followers
            self.followers.guarded_handle = self.guarded_handle
        return self.followers
