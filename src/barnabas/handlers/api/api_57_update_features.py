"""UpdateFeatures (key 57), v0-2.

Updates finalized feature levels atomically (KIP-584).

Behaviour
- Version 0's `allow_downgrade` is ignored, as by Apache Kafka's controller, so a downgrade needs version 1.
- Before version 2, a success has a result per feature with the message "NONE", as in Apache Kafka.
Versions
- 1 upgrade types, validate_only; 2 only a top-level error (KIP-1022)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.controller.feature_changes import FeatureUpdate
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages

_FIRST_WITHOUT_RESULTS = 2


def handle(context: NodeContext, request: messages.UpdateFeaturesRequest) -> messages.UpdateFeaturesResponse:
    updates = [
        FeatureUpdate(feature=key.feature, level=key.max_version_level, upgrade_type=key.upgrade_type)
        for key in request.feature_updates
    ]
    context.services.own_controller.update_features(updates, validate_only=request.validate_only)
    response = messages.UpdateFeaturesResponse(error_message=None)
    if context.api_version < _FIRST_WITHOUT_RESULTS:
        response.results = [
            messages.UpdateFeaturesResponseUpdatableFeatureResult(
                feature=update.feature, error_message="NONE"
            )
            for update in updates
        ]
    return response


def error_response(
    request: messages.UpdateFeaturesRequest, error: ApiError, version: int
) -> messages.UpdateFeaturesResponse:
    return messages.UpdateFeaturesResponse(error_code=error.code, error_message=error.message)
