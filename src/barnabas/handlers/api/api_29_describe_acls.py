"""DescribeAcls (key 29), v1-3.

Returns the ACLs that match a filter, grouped by resource pattern. Without an authorizer the error is
SECURITY_DISABLED, which consoles show as "no ACLs".
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.security.acls import AclFilter
from barnabas.timing.steps import Steps

_Resource = messages.DescribeAclsResponseDescribeAclsResource


def handle(context: RequestContext, request: messages.DescribeAclsRequest) -> None:
    if context.services.authorizer is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "No Authorizer is configured on the broker")
    context.run(request, _respond(context, AclFilter.of(request)))


def _respond(context: RequestContext, wanted: AclFilter) -> Steps[None]:
    resources: dict[tuple[int, str, int], _Resource] = {}
    found = yield from wanted.select(context.services.image.security)
    for acl in found.values():
        empty = _Resource(
            resource_type=acl.resource_type, resource_name=acl.resource_name, pattern_type=acl.pattern_type
        )
        resources.setdefault(acl[:3], empty).acls.append(
            messages.DescribeAclsResponseAclDescription(
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation,
                permission_type=acl.permission_type,
            )
        )
        yield None
    yield from context.respond_large(
        messages.DescribeAclsResponse(resources=list(resources.values())), len(found)
    )


def error_response(
    request: messages.DescribeAclsRequest, error: ApiError, version: int
) -> messages.DescribeAclsResponse:
    return messages.DescribeAclsResponse(error_code=error.code, error_message=error.message)
