"""What handlers may use on a controller that has no broker of its own."""

from dataclasses import dataclass
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.controller import Controller
from barnabas.controller.membership import Membership
from barnabas.controller.metadata_feed import MetadataFeed
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.request import NodeContext
from barnabas.handlers.services import NodeServices
from barnabas.net.contracts import ClientConnection


@dataclass(slots=True, kw_only=True)
class ControllerServices(NodeServices):
    """The services of a dedicated controller. `forwarded` dispatches the requests in Envelopes."""

    controller: Controller
    members: Membership
    feed: MetadataFeed
    forwarded: Dispatcher[Any]

    def connection_gone(self, connection: ClientConnection) -> None:
        self.feed.cancel(connection)


def services_of(context: NodeContext, cluster_id: str | None = None) -> ControllerServices:
    """Return the controller's services, or raise INCONSISTENT_CLUSTER_ID for another cluster's id."""
    assert isinstance(context.services, ControllerServices)
    if cluster_id not in (None, context.services.cluster_id):
        raise ApiError(ErrorCode.INCONSISTENT_CLUSTER_ID)
    return context.services
