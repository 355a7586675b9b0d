"""CreateAcls (key 30), v1-3.

Stores ACLs, up to 256 per metadata commit, each with its own result.
Creating one that exists succeeds and changes nothing.
"""

from __future__ import annotations

from ipaddress import IPv6Interface, ip_interface

from barnabas.base.entropy import SystemEntropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import random_uuid
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.security.acls import Acl, Pattern, Permission, check_known
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource

_FIRST_METADATA_VERSION_WITH_CIDR = 32
_Result = messages.CreateAclsResponseAclCreationResult


def handle(context: NodeContext, request: messages.CreateAclsRequest) -> messages.CreateAclsResponse:
    if context.services.authorizer is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "ACLs are disabled: authorizer.class.name is not set.")
    controller = context.services.own_controller
    records, results = {}, []
    for one in request.creations:
        acl = Acl(
            one.resource_type,
            one.resource_name,
            one.resource_pattern_type,
            one.principal,
            one.host,
            one.operation,
            one.permission_type,
        )
        try:
            _check(acl, controller.image)
        except ApiError as error:
            results.append(_Result(error_code=error.code, error_message=error.message))
            continue
        results.append(_Result())
        if acl not in controller.image.security.acl_copies:
            records[acl] = messages.AccessControlEntryRecord(id=random_uuid(SystemEntropy()), **acl._asdict())
    controller.commit([VersionedRecord(record) for record in records.values()])
    return messages.CreateAclsResponse(results=results)


def error_response(
    request: messages.CreateAclsRequest, error: ApiError, version: int
) -> messages.CreateAclsResponse:
    return messages.CreateAclsResponse(
        results=[_Result(error_code=error.code, error_message=error.message)] * len(request.creations)
    )


def _check(acl: Acl, image: MetadataImage) -> None:
    check_known("resource type", acl.resource_type, Resource)
    check_known("pattern type", acl.pattern_type, Pattern)
    check_known("operation", acl.operation, Operation)
    check_known("permission type", acl.permission_type, Permission)
    if acl.resource_type == Resource.CLUSTER and acl.resource_name != CLUSTER_NAME:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"The cluster resource must be named {CLUSTER_NAME}")
    if not acl.resource_name or not acl.host:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The resource name and the host must not be empty")
    if ":" not in acl.principal:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"The principal {acl.principal!r} needs a type, as in User:alice"
        )
    if "/" in acl.host:
        if image.metadata_version < _FIRST_METADATA_VERSION_WITH_CIDR:
            raise ApiError(
                ErrorCode.UNSUPPORTED_VERSION, "CIDR ranges need metadata.version 4.4-IV1 or higher"
            )
        try:
            cidr = ip_interface(acl.host)
            int(acl.host.partition("/")[2])  # Kafka reads no netmasks
        except ValueError:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{acl.host!r} is not a CIDR range") from None
        if isinstance(cidr, IPv6Interface) and cidr.ipv4_mapped is not None:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, f"{acl.host!r} is IPv4-mapped; write it as an IPv4 range"
            )
