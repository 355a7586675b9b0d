"""In a cluster, admin requests that need the active controller go to it in an Envelope (KIP-590).

The controller authorizes and executes them. This broker checks the ACLs first, because a controller without
an authorizer would allow everything. The response is held until this broker's image has the change, so a
client that stays with one broker reads its own writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.client.errors import error_name
from barnabas.cluster.envelope import body_of, envelope_of
from barnabas.cluster.quorum import Quorum
from barnabas.cluster.remote_controller import RemoteController
from barnabas.config.definitions import ConfigSource
from barnabas.config.syncing import FLUSH_MESSAGES
from barnabas.handlers.request import RequestContext
from barnabas.handlers.routes import ROUTES, Route
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import frames, messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.steps import Steps, in_thread, wait_for

FORWARDED: Final = (
    ApiKey.CREATE_TOPICS,
    ApiKey.DELETE_TOPICS,
    ApiKey.CREATE_ACLS,
    ApiKey.DELETE_ACLS,
    ApiKey.CREATE_PARTITIONS,
    ApiKey.ELECT_LEADERS,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS,
    ApiKey.LIST_PARTITION_REASSIGNMENTS,
    ApiKey.ALTER_CLIENT_QUOTAS,
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    ApiKey.DESCRIBE_QUORUM,
    ApiKey.UPDATE_FEATURES,
    ApiKey.UNREGISTER_BROKER,
    ApiKey.ADD_RAFT_VOTER,
    ApiKey.REMOVE_RAFT_VOTER,
    ApiKey.UNREGISTER_CONTROLLER,
    ApiKey.CREATE_DELEGATION_TOKEN,
    ApiKey.RENEW_DELEGATION_TOKEN,
    ApiKey.EXPIRE_DELEGATION_TOKEN,
)
_CONFIGS: Final = (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS)

_PASSED_LOCALLY: Final = (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
"""This broker's metadata may not include a new topic yet."""

Serve = Callable[[RemoteController, RequestContext, Any], Steps[None]]


class ForwardedRoute(Route):
    """A route that forwards to the controller, with the local route's limits and error responses.

    The local handler is imported lazily.
    """

    __slots__ = ("_local",)

    def __init__(self, local: Route, controller: RemoteController, serve: Serve) -> None:
        bound = local.bound if local.spec.key in _CONFIGS else replace(local.bound, chunkings=())
        super().__init__(
            spec=local.spec, versions=local.versions, advertised=local.advertised, file="", bound=bound
        )
        self._local = local
        self.handle = lambda context, request: context.run(request, serve(controller, context, request))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._local, name)


class AdvertisedApis(Mapping[int, range]):
    """The versions that a broker in a cluster reports, by API key.

    A request is forwarded in the client's version, so clients must not choose one that is too new for the
    active controller.
    """

    def __init__(self, quorum: Quorum) -> None:
        self._quorum = quorum

    def __getitem__(self, key: int) -> range:
        own, offered = ROUTES[key].advertised, self._quorum.offered_versions.get(key)
        if offered is None or key not in FORWARDED + _CONFIGS:
            return own
        return range(own.start, min(own.stop, offered[1] + 1)) or own

    def __iter__(self) -> Iterator[int]:
        return iter(ROUTES)

    def __len__(self) -> int:
        return len(ROUTES)


def forwarded_routes(controller: RemoteController) -> dict[int, Route]:
    special: dict[int, Serve] = {
        **dict.fromkeys(_CONFIGS, _alter_configs),
        ApiKey.CREATE_TOPICS: _create_topics,
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS: _alter_credentials,
        ApiKey.CREATE_DELEGATION_TOKEN: _create_token,
        ApiKey.RENEW_DELEGATION_TOKEN: _change_token,
        ApiKey.EXPIRE_DELEGATION_TOKEN: _change_token,
    }
    return {
        key: ForwardedRoute(route, controller, special.get(key, _relay))
        for key, route in ROUTES.items()
        if key in FORWARDED + _CONFIGS
    }


def _relay(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    yield from _pass_on(context, (yield from forward(controller, context, request, context.api_version)))


def _pass_on(context: RequestContext, body: bytes) -> Steps[None]:
    if context.is_whole:
        context.respond_encoded(body)
    else:  # the ACL checks amend it
        decode = partial(context.spec.response.decode, body, context.api_version)
        yield from context.respond_large((yield from in_thread(decode)))


def _create_topics(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    body = yield from forward(controller, context, request, context.api_version)
    value, source = controller.broker_configs().value(FLUSH_MESSAGES)
    correct = partial(_with_flush_messages, body, context.api_version, str(value), source)
    yield from _pass_on(context, (yield from in_thread(correct)))


def _with_flush_messages(body: bytes, version: int, value: str, source: ConfigSource) -> bytes:
    """Put this broker's default for `flush.messages` into a CreateTopics response.

    A controller reports its own default. That of Apache Kafka would say that the new topic is not synced.
    """
    response = messages.CreateTopicsResponse.decode(body, version)
    for topic in response.topics:
        for config in topic.configs or ():
            is_inherited = config.config_source != ConfigSource.TOPIC_CONFIG
            if config.name == "flush.messages" and is_inherited and config.value != value:
                config.value, config.config_source = value, source
    return response.encode(version)


def _alter_credentials(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    """Report a user's deletion only once its tokens are gone, which a restart would otherwise bring back."""
    body = yield from forward(controller, context, request, context.api_version)
    if not (request.deletions and controller.image.security.orphaned_tokens):
        context.respond_encoded(body)
        return
    decode = partial(messages.AlterUserScramCredentialsResponse.decode, body, context.api_version)
    response = yield from in_thread(decode)
    deleted = {one.name for one in request.deletions}
    succeeded = {one.user: one for one in response.results if one.user in deleted and not one.error_code}
    for user in (yield from controller.orphaned_tokens.wait_for_removal(succeeded)):
        succeeded[user].error_code = ErrorCode.UNKNOWN_SERVER_ERROR
        succeeded[user].error_message = (
            "The user is deleted, but the controller has not removed its delegation tokens yet. The broker "
            "keeps trying, and its log says why that fails."
        )
    context.respond(response)


def _create_token(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    from barnabas.handlers.api.api_38_create_delegation_token import refusal  # noqa: PLC0415

    if (refused := refusal(context, request)) is not None:
        context.respond(refused)
    else:
        yield from _relay(controller, context, request)


def _change_token(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    from barnabas.handlers.api.token_requests import check_login  # noqa: PLC0415 - hmac loads OpenSSL

    check_login(context)  # Kafka's controllers leave it to the broker
    yield from _relay(controller, context, request)


def _alter_configs(controller: RemoteController, context: RequestContext, request: Any) -> Steps[None]:
    """Validate a config change locally, forward the valid resources to the controller, and respond.

    Only a broker can check its own listeners and set its loggers.
    """
    response: Any = ROUTES[context.spec.key].handle(context, request)
    results = {(one.resource_type, one.resource_name): one for one in response.responses}
    rest = copy(request)
    rest.resources = [
        one
        for one in request.resources
        if one.resource_type != ConfigResourceType.BROKER_LOGGER
        and results[one.resource_type, one.resource_name].error_code in _PASSED_LOCALLY
    ]
    if rest.resources:
        body = yield from forward(controller, context, rest, context.api_version)
        remote = response.decode(body, context.api_version)
        results |= {(one.resource_type, one.resource_name): one for one in remote.responses}
    response.responses = [results[one.resource_type, one.resource_name] for one in response.responses]
    context.respond(response)


def forward(
    controller: RemoteController, context: RequestContext, request: messages.Message, version: int
) -> Steps[bytes]:
    """Forward a request to the controller in an Envelope; return its response body, or raise ApiError."""
    key = request.api_key
    assert key is not None
    header = frames.encode_request_header(key, version, context.correlation_id, context.client_id)
    envelope = envelope_of(
        context.requester, header + (yield from in_thread(partial(request.encode, version)))
    )
    response = yield from wait_for(partial(controller.quorum.send, "forwarding", envelope))
    if response is None:
        raise ApiError(ErrorCode.REQUEST_TIMED_OUT, "The active controller cannot be reached.")
    if response.error_code:
        why = f"The controller refused the forwarded request: {error_name(response.error_code)}."
        raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, why)
    body = body_of(response, key, version)
    yield from wait_for(lambda resume: controller.observer.when_current(partial(resume, None)))
    return body
