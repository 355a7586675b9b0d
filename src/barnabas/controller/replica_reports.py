"""Checks what brokers report about their replicas: ISR proposals (KIP-497) and directories (KIP-858)."""

from __future__ import annotations

from dataclasses import replace

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.directory_changes import directory_of
from barnabas.controller.partition_changes import RECOVERED, RECOVERING, PartitionRules, without
from barnabas.controller.placement import is_active
from barnabas.metadata.image import BrokerRegistration, PartitionImage, TopicImage
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages


class ReplicaReports:
    """Validates one broker's ISR and directory reports, and collects their metadata records.

    An ApiError from a method fails only that partition.
    """

    def __init__(self, rules: PartitionRules, sender: BrokerRegistration) -> None:
        self.records: list[VersionedRecord] = []
        self._rules = rules
        self._sender = sender
        self._seen: set[tuple[bytes, int]] = set()

    def _find(self, topic_id: bytes, number: int) -> tuple[TopicImage, PartitionImage]:
        topic = self._rules.image.topics_by_id.get(topic_id)
        if topic is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        if number not in topic.partitions:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if (topic_id, number) in self._seen:  # it would be planned against an outdated state
            raise ApiError(ErrorCode.INVALID_REQUEST)
        self._seen.add((topic_id, number))
        return topic, topic.partitions[number]

    def alter_isr(self, topic_id: bytes, proposal: messages.AlterPartitionRequestPartitionData) -> None:
        """Validate a leader's proposed ISR and recovery state, and add the record for them."""
        topic, now = self._find(topic_id, proposal.partition_index)
        if proposal.leader_epoch > now.leader_epoch or proposal.partition_epoch > now.partition_epoch:
            raise ApiError(ErrorCode.NOT_CONTROLLER)
        if proposal.leader_epoch < now.leader_epoch:
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
        if self._sender.broker_id != now.leader:
            raise ApiError(ErrorCode.INVALID_REQUEST)
        if proposal.partition_epoch < now.partition_epoch:
            raise ApiError(ErrorCode.INVALID_UPDATE_VERSION)
        isr = (*proposal.new_isr, *(member.broker_id for member in proposal.new_isr_with_epochs))
        state = proposal.leader_recovery_state
        is_state_valid = state == RECOVERED or (
            state == now.leader_recovery_state == RECOVERING and len(isr) == 1
        )
        if len(set(isr) & set(now.replicas)) != len(isr) or now.leader not in isr or not is_state_valid:
            raise ApiError(ErrorCode.INVALID_REQUEST)
        brokers = self._rules.image.brokers
        if not all(is_active(brokers.get(member)) for member in isr) or any(
            member.broker_epoch not in (-1, brokers[member.broker_id].broker_epoch)
            for member in proposal.new_isr_with_epochs
        ):
            raise ApiError(ErrorCode.INELIGIBLE_REPLICA)
        self.records += self._rules.plan(topic, replace(now, isr=isr, leader_recovery_state=state))

    def assign_directory(self, topic_id: bytes, number: int, directory: bytes) -> None:
        """Add the record that sets a replica's log directory; in an offline one, it also leaves the ISR."""
        topic, now = self._find(topic_id, number)
        rules, sender = self._rules, self._sender.broker_id
        if sender not in now.replicas:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        directories = dict(zip(now.replicas, now.directories, strict=True)) | {sender: directory}
        wanted = replace(now, directories=tuple(directories.values()))
        if directory_of(wanted, sender) not in (None, *self._sender.log_dirs):
            rules, wanted = replace(rules, leaving=sender), replace(wanted, isr=without(now.isr, [sender]))
        self.records += rules.plan(topic, wanted)
