"""ApiVersions (key 18), v0-5.

Returns the supported API versions and the cluster's features.

Behaviour
- An unsupported version gets a version 0 response with UNSUPPORTED_VERSION and the API list (KIP-511), so
  that the client can choose a lower one. The response header is always version 0 (P5).
- An invalid client software name or version gets INVALID_REQUEST (KIP-511).
- With `compatibility.kafka.version`, the APIs and features are limited to those of that release.
Versions
- 1 throttle time; 3 client software, features (KIP-584); 4 features whose minimum is 0 (KAFKA-17011);
  5 a client may name the cluster and node that it expects (KIP-1242)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.handlers.request import NodeContext
from barnabas.metadata.features import KRAFT_VERSION
from barnabas.net.client_information import ClientInformation
from barnabas.net.contracts import has_socket
from barnabas.protocol import messages

_FIRST_WITH_SOFTWARE = 3
_FIRST_WITH_MINIMUM_ZERO = 4
_FIRST_WITH_EXPECTED_NODE = 5

SUPPORTED_FEATURES = {
    "eligible.leader.replicas.version": (0, 1),
    "group.version": (0, 1),
    "kraft.version": (0, 1),
    "metadata.version": (7, 33),
    "share.version": (0, 2),
    "streams.version": (0, 1),
    "transaction.version": (0, 2),
}
"""Feature -> lowest and highest level that Apache Kafka 4.4 supports, and that our metadata log can hold."""


def _is_valid_software_field(text: str) -> bool:
    return (
        text[:1].isalnum() and text[-1:].isalnum() and text.isascii()
        and text.replace("-", "").replace(".", "").isalnum()
    )  # fmt: skip


def handle(context: NodeContext, request: messages.ApiVersionsRequest) -> messages.ApiVersionsResponse:
    version = context.api_version
    if version >= _FIRST_WITH_SOFTWARE and not (
        _is_valid_software_field(request.client_software_name)
        and _is_valid_software_field(request.client_software_version)
    ):
        raise ApiError(
            ErrorCode.INVALID_REQUEST, "the client software name or version has invalid characters"
        )
    if (request.cluster_id is None) != (request.node_id < 0):
        raise ApiError(
            ErrorCode.INVALID_REQUEST, "the expected cluster id and node id must be given together"
        )
    if version >= _FIRST_WITH_EXPECTED_NODE and _is_misrouted(context, request):
        raise ApiError(ErrorCode.REBOOTSTRAP_REQUIRED)
    if version >= _FIRST_WITH_SOFTWARE:
        context.connection.context = ClientInformation(
            request.client_software_name[:KEPT_NAME_CHARS_MAX],
            request.client_software_version[:KEPT_NAME_CHARS_MAX],
        )
    response = _served_apis(context)
    if version >= _FIRST_WITH_SOFTWARE:
        _add_features(response, context, version)
    return response


def error_response(
    request: messages.ApiVersionsRequest, error: ApiError, version: int
) -> messages.ApiVersionsResponse:
    return messages.ApiVersionsResponse(error_code=error.code)


def unsupported_version(context: NodeContext) -> messages.ApiVersionsResponse:
    """Return the ApiVersions v0 response with UNSUPPORTED_VERSION and the list of supported APIs."""
    response = _served_apis(context)
    response.error_code = ErrorCode.UNSUPPORTED_VERSION
    return response


def _is_misrouted(context: NodeContext, request: messages.ApiVersionsRequest) -> bool:
    """Whether the cluster id or node id that the client expects differs from this broker's."""
    if request.cluster_id is None or request.node_id < 0:
        return False
    return request.cluster_id != context.services.cluster_id or request.node_id != context.services.node_id


def _served_apis(context: NodeContext) -> messages.ApiVersionsResponse:
    if has_socket(context.connection):  # only a socket is reset at shutdown
        context.connection.version_requests += 1
    apis = context.services.advertised_apis
    if release := context.services.release_for(context.connection):
        apis = release.limit_apis(apis)
    return messages.ApiVersionsResponse(
        api_keys=[
            messages.ApiVersionsResponseApiVersion(
                api_key=key, min_version=versions.start, max_version=versions.stop - 1
            )
            for key, versions in apis.items()
        ]
    )


def _add_features(response: messages.ApiVersionsResponse, context: NodeContext, version: int) -> None:
    services = context.services
    release = services.release_for(context.connection)
    response.supported_features = [
        messages.ApiVersionsResponseSupportedFeatureKey(name=name, min_version=low, max_version=high)
        for name, (low, high) in (release.supported_features if release else SUPPORTED_FEATURES).items()
        if low > 0 or version >= _FIRST_WITH_MINIMUM_ZERO
    ]
    levels = {**services.image.features, KRAFT_VERSION: services.controller.kraft_version}
    if release:
        levels = {name: release.capped_level(name, level) for name, level in levels.items()}
    response.finalized_features = [
        messages.ApiVersionsResponseFinalizedFeatureKey(
            name=name, min_version_level=level, max_version_level=level
        )
        for name, level in levels.items()
        if level > 0
    ]
    response.finalized_features_epoch = services.controller.metadata_offset
