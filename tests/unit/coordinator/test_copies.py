"""The coordinators' `replace` behaves as that of dataclasses."""

import dataclasses

import pytest

from barnabas.coordinator.consumer.member import ConsumerGroupMember
from barnabas.coordinator.runtime.copies import replace


def test_a_copy_has_the_changes_and_all_other_fields_and_is_frozen():
    member = ConsumerGroupMember(member_id="a", rack_id="east", assigned={b"t": {0: 1}})
    changes = {"member_epoch": 2, "rack_id": None, "server_assignor": "range"}
    copy = replace(member, **changes)
    assert copy == dataclasses.replace(member, **changes)
    assert (member.member_epoch, member.rack_id) == (0, "east")
    with pytest.raises(dataclasses.FrozenInstanceError):
        copy.member_epoch = 3


def test_an_unknown_field_is_refused():
    with pytest.raises(TypeError, match="ConsumerGroupMember has no field epoch"):
        replace(ConsumerGroupMember(member_id="a"), epoch=1)
