"""The building blocks of authorization rules."""

from dataclasses import dataclass
from itertools import compress
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.guards import Amend, Guard
from barnabas.handlers.request import NodeContext
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource
from barnabas.timing.steps import Steps, map_in_steps

_ERRORS: Final = {
    Resource.TOPIC: (ErrorCode.TOPIC_AUTHORIZATION_FAILED, "Not authorized for this topic."),
    Resource.GROUP: (ErrorCode.GROUP_AUTHORIZATION_FAILED, "Not authorized for this group."),
    Resource.CLUSTER: (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "Not authorized for this cluster operation."),
    Resource.TRANSACTIONAL_ID: (
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        "Not authorized for this transactional id.",
    ),
}


def denial(resource: Resource) -> ApiError:
    return ApiError(*_ERRORS[resource])


@dataclass(frozen=True, slots=True)
class Need:
    """A required ACL permission. If the client lacks it, a call raises ApiError and `verdict` returns one.

    Attributes:
        field: the entry's attribute with the resource name; unused if the entry is itself a name.
    """

    operation: Operation
    resource: Resource
    field: str = ""

    def __call__(self, context: NodeContext, request: Any) -> None:
        if error := self.verdict(context, request):
            raise error

    def verdict(self, context: NodeContext, entry: Any, *, quiet: bool = False) -> ApiError | None:
        """Return the ApiError if the client lacks the permission for this entry, else None."""
        if self.resource is Resource.CLUSTER:
            name = CLUSTER_NAME
        else:
            name = entry if isinstance(entry, str) else getattr(entry, self.field) or ""
        if not name and getattr(entry, "topic_id", NULL_UUID) != NULL_UUID:
            known = context.services.image.topics_by_id.get(entry.topic_id)
            if known is None:
                return ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
            name = known.name
        return (
            None
            if context.allows(self.operation, self.resource, name, quiet=quiet)
            else denial(self.resource)
        )

    def holds(self, context: NodeContext, entry: Any = None) -> bool:
        """Return whether the client has the permission, without logging a denial."""
        return self.verdict(context, entry, quiet=True) is None

    def hide(self, context: NodeContext, parent: Any, array: str) -> Steps[None]:
        """Remove the entries of a response's array for which the client lacks the permission."""
        entries = getattr(parent, array)
        visible = yield from map_in_steps(lambda entry: self.holds(context, entry), entries)
        setattr(parent, array, list(compress(entries, visible)))


def cluster(operation: Operation) -> Need:
    return Need(operation, Resource.CLUSTER)


def topic(operation: Operation, field: str = "name") -> Need:
    return Need(operation, Resource.TOPIC, field)


def group(operation: Operation) -> Need:
    return Need(operation, Resource.GROUP, "group_id")


def transactional_id(operation: Operation) -> Need:
    return Need(operation, Resource.TRANSACTIONAL_ID, "transactional_id")


def unless(need: Need, guard: Guard) -> Guard:
    """Return a request check that runs `guard` unless the client has the permission `need`."""
    return lambda context, request: None if need.holds(context) else guard(context, request)


def listing(array: str, need: Need) -> Guard:
    """Return a request check that removes from a response array the entries that the client may not see."""

    def guard(context: NodeContext, _: Any) -> Amend:
        return lambda response: need.hide(context, response, array)

    return guard
