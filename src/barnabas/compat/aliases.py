"""The alias table: where each module and name of an earlier release is now.

Paths are relative to `barnabas`. In a target, a leading dot stands for `barnabas.`.
"""

_API_MODULES = """
    api_00_produce api_01_fetch api_02_list_offsets api_03_metadata api_08_offset_commit api_09_offset_fetch
    api_10_find_coordinator api_11_join_group api_12_heartbeat api_13_leave_group api_14_sync_group
    api_15_describe_groups api_16_list_groups api_17_sasl_handshake api_18_api_versions api_19_create_topics
    api_20_delete_topics api_21_delete_records api_22_init_producer_id api_23_offset_for_leader_epoch
    api_24_add_partitions_to_txn api_25_add_offsets_to_txn api_26_end_txn api_27_write_txn_markers
    api_28_txn_offset_commit api_29_describe_acls api_30_create_acls api_31_delete_acls
    api_32_describe_configs api_33_alter_configs api_34_alter_replica_log_dirs api_35_describe_log_dirs
    api_36_sasl_authenticate api_37_create_partitions api_42_delete_groups api_43_elect_leaders
    api_44_incremental_alter_configs api_45_alter_partition_reassignments
    api_46_list_partition_reassignments api_47_offset_delete api_48_describe_client_quotas
    api_49_alter_client_quotas api_50_describe_user_scram_credentials api_51_alter_user_scram_credentials
    api_55_describe_quorum api_57_update_features api_60_describe_cluster api_61_describe_producers
    api_64_unregister_broker api_65_describe_transactions api_66_list_transactions
    api_68_consumer_group_heartbeat api_69_consumer_group_describe api_74_list_config_resources
    api_75_describe_topic_partitions api_76_share_group_heartbeat api_77_share_group_describe
    api_78_share_fetch api_79_share_acknowledge api_90_describe_share_group_offsets
    api_91_alter_share_group_offsets api_92_delete_share_group_offsets broker_loggers gathered_groups
    group_requests metadata_bytes share_requests share_state transaction_requests transactional_produce
"""

_ADMIN_SOCKET_MODULES = """
    explain explain.client explain.log explain.partition explain.query explain.request explain.transactions
    group_statistics lag_times local_activity local_backup local_commands local_explain local_explain_share
    local_faults local_fetch_sessions local_fetches local_group_history local_health local_statistics
    local_survey progress transaction_statistics
"""

_OUTCOME_MODULES = """
    bodies databases databases.login databases.mysql databases.postgresql databases.reader databases.sqlite
    databases.sqlite_copy http observers remote_observer rows tables
"""

_LONG = ".compat.long_work"
_FINDINGS = ".offline.doctor.findings"


def _api_keys(names: str) -> dict[str, str]:
    return {".protocol.api_keys": " ".join(f"{name}=ApiKey.{name}" for name in names.split())}


MODULES: dict[str, str] = {
    **{f"handlers.{name}": f".handlers.api.{name}" for name in _API_MODULES.split()},
    **{f"diagnostics.{name}": f".admin_socket.{name}" for name in _ADMIN_SOCKET_MODULES.split()},
    "_image.links": ".image.links",  # the Containerfile of 0.9.0 runs it
    "base.dataclass": "dataclasses",
    "base.enums": "enum",
    "base.hints": "typing",
    "base.named_tuple": "typing",
    "base.child_process": ".system.child_process",
    "base.cold_reads": ".system.cold_reads",
    "base.disk": ".system.disk",
    "base.file_turns": ".system.file_turns",
    "base.ordered_work": ".system.ordered_work",
    "base.overlay_disk": ".system.overlay_disk",
    "base.page_cache": ".system.page_cache",
    "base.region": ".system.region",
    "base.volume": ".system.volume",
    "base.worker": ".system.worker",
    "base.worker_pool": ".system.worker",
    "system.worker_pool": ".system.worker",
    "handlers.client_information": ".net.client_information",
    "protocol.start_codecs": ".compat.start_codecs",
    "quotas.bucket": ".timing.token_bucket",
    "cli.client.address": ".client.address",
    "cli.client.admin": ".client.admin",
    "cli.client.cluster": ".client.cluster",
    "cli.client.configs": ".client.configs",
    "cli.client.connection": ".client.connection",
    "cli.client.consumer": ".client.consumer",
    "cli.client.errors": ".client.errors",
    "cli.client.groups": ".client.groups",
    "cli.client.log_dirs": ".client.log_dirs",
    "cli.client.partitioner": ".client.partitioner",
    "cli.client.producer": ".client.producer",
    "cli.client.transactions": ".client.transactions",
    "cli.doctor.backup": ".offline.doctor.backup",
    "cli.doctor.batches": ".offline.doctor.batches",
    "cli.doctor.cluster": ".offline.doctor.cluster",
    "cli.doctor.command": ".cli.doctor_command",
    "cli.doctor.directory": ".offline.doctor.directory",
    "cli.doctor.epochs": ".offline.doctor.epochs",
    "cli.doctor.examination": ".offline.doctor.examination",
    "cli.doctor.findings": ".offline.doctor.findings",
    "cli.doctor.indexes": ".offline.doctor.indexes",
    "cli.doctor.mending": ".offline.doctor.rewriting",
    "cli.doctor.metadata_files": ".offline.doctor.metadata_files",
    "cli.doctor.partition": ".offline.doctor.partition",
    "cli.doctor.producers": ".offline.doctor.producers",
    "cli.doctor.repair": ".offline.doctor.repair",
    "cli.doctor.restoring": ".storage.batch_repair",
    "offline.doctor.restoring": ".storage.batch_repair",
    "cli.dump.batches": ".offline.dump.batches",
    "cli.dump.command": ".cli.dump_log",
    "cli.dump.decoded_records": ".offline.dump.decoded_records",
    "cli.dump.directory": ".offline.dump.directory",
    "cli.dump.findings": ".offline.dump.findings",
    "cli.dump.indexes": ".offline.dump.indexes",
    "cli.dump.state_files": ".offline.dump.state_files",
    "coordinator.groups.config": ".coordinator.model.config",
    "coordinator.groups.consumer_protocol": ".coordinator.model.consumer_protocol",
    "coordinator.groups.group": ".coordinator.model.group",
    "handlers.explain_fetch": ".admin_socket.explain.request",
    "handlers.explain_transactions": ".admin_socket.explain.transactions",
    "handlers.fetch_partitions": ".fetch.partitions",
    "handlers.fetch_question": ".admin_socket.explain.query",
    "handlers.fetch_session": ".fetch.session",
    "handlers.fetch_session_cache": ".fetch.session_cache",
    "handlers.group_statistics": ".admin_socket.group_statistics",
    "handlers.local_commands": ".admin_socket.local_commands",
    "handlers.local_explain": ".admin_socket.local_explain",
    "handlers.local_fetch_sessions": ".admin_socket.local_fetch_sessions",
    "handlers.local_health": ".admin_socket.local_health",
    "handlers.local_statistics": ".admin_socket.local_statistics",
    "handlers.transaction_statistics": ".admin_socket.transaction_statistics",
    "metadata.broker_config_checks": ".config.broker_checks",
    "metadata.config_changes": ".controller.config_changes",
    "metadata.config_definitions": ".config.definitions",
    "metadata.config_docs": ".compat.config_tables",
    "metadata.config_table_broker": ".config.broker_table",
    "metadata.config_table_topic": ".config.topic_table",
    "metadata.config_types": ".config.value_types",
    "metadata.controller": ".controller.controller",
    "metadata.directory_changes": ".controller.directory_changes",
    "metadata.elections": ".controller.elections",
    "metadata.feature_changes": ".controller.feature_changes",
    "metadata.group_config_checks": ".config.group_checks",
    "metadata.java_properties": ".config.java_properties",
    "metadata.node_records": ".controller.node_records",
    "metadata.reassignments": ".controller.reassignments",
    "metadata.topic_changes": ".controller.topic_changes",
    "replica.delayed_fetch": ".fetch.delayed_fetch",
    "replica.explain": ".admin_socket.explain.partition",
    "replica.explain_log": ".admin_socket.explain.log",
    "replica.fetch_reader": ".fetch.reader",
    "replica.fetch_verifier": ".fetch.verifier",
    "replica.session_partitions": ".fetch.session_partitions",
    "replica.shared_reads": ".fetch.shared_reads",
    "offline.doctor.mending": ".offline.doctor.rewriting",
    "offline.overlay_disk": ".system.overlay_disk",
    "server.directory_view": ".offline.directory_view",
    "server.helper_threads": ".server.worker_threads",
    "server.listeners": ".config.listeners",
    "server.settings": ".config.settings",
    "storage.partition_logs": ".storage.log_registry",
    "web.catalogue": ".web.metrics.broker",
    "web.cleaner_catalogue": ".web.metrics.cleaner",
    "web.cleaner_families": ".web.metrics.cleaner",
    "web.families": ".web.metrics.broker",
    "web.group_catalogue": ".web.metrics.groups",
    "web.group_families": ".web.metrics.groups",
    "web.partition_families": ".web.metrics.partitions",
    "web.transaction_catalogue": ".web.metrics.transactions",
    "web.transaction_families": ".web.metrics.transactions",
    "protocol.record_places": ".compat.record_places",
    "testing.exploration.comparison": ".compat.comparison",
    "testing.exploration.links": ".compat.links",
    "testing.exploration.logins": ".compat.logins",
    "testing.shared_trial": ".exploration.running.shared_trial",
    "testing.time_limit": ".exploration.running.time_limit",
    "diagnostics": ".admin_socket",
    "client.dead_letters": ".redrive.dead_letters",
    "client.diagnosis.case": ".diagnosis.case",
    "client.diagnosis.error_rules": ".diagnosis.rules.error_rules",
    "client.diagnosis.evidence": ".diagnosis.evidence",
    "client.diagnosis.fetch_rules": ".diagnosis.rules.fetch_rules",
    "client.diagnosis.findings": ".diagnosis.findings",
    "client.diagnosis.lag_rules": ".diagnosis.rules.lag_rules",
    "client.diagnosis.member_rules": ".diagnosis.rules.member_rules",
    "client.diagnosis.verdict": ".diagnosis.verdict",
    "client.newest_values": ".redrive.newest_values",
    "client.origins": ".redrive.origins",
    "client.redrive": ".redrive.run",
    "client.redrive_decision": ".redrive.decision",
    "client.redrive_progress": ".redrive.progress",
    "client.resend": ".redrive.resend",
    "client.sent_copies": ".redrive.sent_copies",
    "client.unsent_letters": ".redrive.unsent_letters",
    "client.waiting_records": ".diagnosis.waiting_records",
    "web.console.diagnoses": ".diagnosis.watches",
    "web.console.redrive_jobs": ".redrive.jobs",
    **{f"exploration.observing.{name}": f".testing.outcome.{name}" for name in _OUTCOME_MODULES.split()},
    "testing.exploration.advice": ".exploration.reporting.advice",
    "testing.exploration.fault": ".exploration.planning.fault",
    "testing.exploration.findings": ".exploration.reporting.findings",
    "testing.exploration.history": ".exploration.observing.history",
    "testing.exploration.ledger": ".exploration.judging.ledger",
    "testing.exploration.linking": ".exploration.judging.linking",
    "testing.exploration.page": ".exploration.reporting.page",
    "testing.exploration.placement": ".exploration.planning.placement",
    "testing.exploration.planning": ".exploration.planning.plan",
    "testing.exploration.properties": ".exploration.judging.properties",
    "testing.exploration.properties.aborted": ".exploration.judging.properties.aborted",
    "testing.exploration.properties.commit_order": ".exploration.judging.properties.commit_order",
    "testing.exploration.properties.loss": ".exploration.judging.properties.loss",
    "testing.exploration.properties.once": ".exploration.judging.properties.once",
    "testing.exploration.properties.order": ".exploration.judging.properties.order",
    "testing.exploration.properties.progress": ".exploration.judging.properties.progress",
    "testing.exploration.properties.result": ".exploration.judging.properties.result",
    "testing.exploration.pytest_hooks": ".exploration.front_ends.pytest_hooks",
    "testing.exploration.remote": ".exploration.front_ends.libraries",
    "testing.exploration.request_plan": ".exploration.planning.request_plan",
    "testing.exploration.roles": ".exploration.judging.roles",
    "testing.exploration.rows": ".exploration.judging.rows",
    "testing.exploration.search": ".exploration.running.search",
    "testing.exploration.settling": ".exploration.running.settling",
    "testing.exploration.shared_trial": ".exploration.running.shared_trial",
    "testing.exploration.summary": ".exploration.reporting.summary",
    "testing.exploration.time_limit": ".exploration.running.time_limit",
    "testing.exploration.timeline": ".exploration.reporting.timeline",
    "testing.exploration.trial": ".exploration.running.trial",
    "testing.exploration.verdicts": ".exploration.judging.verdicts",
    "testing.exploration.watching": ".exploration.running.watching",
}
"""Old module -> the module that replaces it. Both paths import the same object."""

NAMES: dict[str, dict[str, str]] = {
    "_image": {},
    "base.logger": {".compat.adapters": "Logger before_first_line"},
    "cli.client": {},
    "client.diagnosis": {},
    "client.diagnosis.collect": {".compat.diagnosis": "Collector", ".diagnosis.source": "Histories"},
    "diagnosis.rules.error_rules": {".compat.diagnosis": "expired refused"},
    "diagnosis.rules.fetch_rules": {".compat.diagnosis": "started_at_end stuck_partition"},
    "diagnosis.rules.lag_rules": {".compat.diagnosis": "may_be_growing"},
    "diagnosis.rules.member_rules": {".compat.diagnosis": "no_members"},
    "cli.doctor": {},
    "cli.dump": {},
    "cli.main": {".cli.exit_codes": "EXIT_OK EXIT_FAILURE EXIT_USAGE"},
    "diagnosis.case": {
        ".diagnosis.thresholds": "MIN_DURATION_MS RECENT_MS WATCH_MS",
        "collections": "defaultdict",
    },
    "config.broker_table": {
        ".compat.config_tables": "BROKER_ROWS NO_TOKENS",
        ".config.status": "NO_GROUP_TYPE NO_KERBEROS",
    },
    "security.sasl.exchange": {".compat.config_tables": "NO_DELEGATION_TOKENS"},
    "config.definitions": {".compat.config_tables": "OWN_ROWS"},
    "config.settings": {".config.environment": "variable_to_key"},
    "cli.serve": {".compat.config_tables": "own_overrides", ".compat.serve": "shutil tempfile"},
    "controller.config_changes": {
        ".compat.config_tables": "LOCAL_RETENTION_UNSET",
        ".config.java_regex": "re",
    },
    "config.topic_table": {
        ".compat.config_tables": "CLIENT_METRICS_ROWS GROUP_ROWS TOPIC_ROWS",
        ".config.status": "NO_GROUP_TYPE",
    },
    "metadata.config_docs_more": {".compat.config_tables": "MORE_BROKER_DOCS=BROKER_DOCS"},
    "handlers.pipeline": {
        ".metadata.features": "DURABLE_BATCHES OLD_DUPLICATES",
        ".net.pipeline": "BYTES_MAX Pipeline REQUESTS_MAX",
        "": "retries_survive_failover=have_no_other_replicas survive_failover=have_no_other_replicas",
    },
    "net.bare_socket": {".compat.tls": "socket"},
    "net.bare_ssl": {".compat.tls": "TlsSession socket ssl wrap_socket", "ssl": "TlsSocket=SSLSocket"},
    "net.creation_rate": {".compat.pacing": "CreationRate NEVER_MS=UNLIMITED UNLIMITED"},
    "storage.compaction.throttle": {".compat.pacing": "SLEEP_MS_MAX Throttle WINDOW_MS"},
    "storage.log_moves.quota": {
        ".compat.pacing": "MoveQuota STEP_BYTES_MIN",
        ".timing.token_bucket": "DELAY_MS_MAX=RECHECK_MS",
    },
    "system.worker": {".compat.pacing": "Worker", _LONG: "CALCULATING"},
    "controller.directory_changes": {".controller.node_records": "offline_records"},
    "base.limits": {
        ".compat.net": "OUTPUT_QUEUE_BYTES_MAX",
        "": "GROUPS_ANSWER_BYTES_MAX=GROUPS_RESPONSE_BYTES_MAX",
    },
    "base.durations": {".compat.net": "BUCKET_OF TABLE_SIZE"},
    "handlers.request_times": {".compat.net": "count_at_once"},
    "net.connection": {
        "typing": "Any",
        ".net.connection_input": "LENGTH_BYTES READ_CHUNK_BYTES Struct deque",
        ".compat.net": "CORKED_PARTS_MAX",
        ".net.connection": "STAGE_ANSWERS_MAX=GATHERED_RESPONSES_MAX",
        ".net.connection_output": "SMALL_ANSWERS_MS=SMALL_RESPONSES_MS WARM_MS_MAX",
    },
    "net.reactor": {".compat.net": "LET_GO_PER_TURN", _LONG: "SENDER_THREADS"},
    "net.output": {".compat.adapters": "read_slice"},
    "system.page_cache": {".system.features": "NOT_SUPPORTED=REFUSED"},
    "storage.producer_state.replay": {".compat.storage": "replay_some"},
    "storage.producer_state.states": {".compat.storage": "OldDuplicateError", _LONG: "SnapshotDraft"},
    "metadata.features": {".compat.storage": "OLD_DUPLICATES"},
    "storage.log_reader": {".compat.adapters": "LogReader"},
    "storage.segmented_log": {".storage.log": "CleaningClaim SegmentedLog=Log"},
    "storage.log_registry": {
        ".base.clock": "Clock",
        ".storage.log_registry": "PartitionLogs=LogRegistry",
        ".storage.checkpoints.stale_entries": "STALE_NAMES_MAX",
        ".compat.repair": "DamagedLog",
        ".storage.deletions": "remove_tree",
        ".storage.quarantine": "QUARANTINE_SUFFIX=SUFFIX quarantine",
        ".storage.segment": "LOG_SUFFIX",
    },
    "cluster.replica_repair": {".compat.repair": "COPIES_MAX"},
    "storage.loading.directory_loading": {
        ".base.clock": "Clock",
        ".compat.repair": "DamagedLog",
        ".storage.partition_directory": "FSCK_DIRECTORY",
    },
    "storage.loading.remains": {".compat.repair": "Remains remains_of"},
    "storage.repair.quarantined": {".compat.repair": "Comparison Held compare delete_redundant"},
    "storage.repair.ranges": {".compat.repair": "Obstacle"},
    "storage.verifier": {".compat.repair": "BatchFlaw"},
    "offline.doctor.indexes": {
        _FINDINGS: "Fix Severity",
        ".compat.repair": "OffsetIndexCheck TimeIndexCheck TransactionIndexCheck",
        ".storage.indexes.index_check": "INDEX_BYTES_MAX",
    },
    "offline.doctor.epochs": {".compat.repair": "EpochRuns", _FINDINGS: "Fix Severity"},
    "storage.batch_scan": {".compat.repair": "crc_matches_at"},
    "offline.doctor.producers": {".compat.repair": "Known", _FINDINGS: "Fix Severity"},
    "replica.replicated_partition": {".replica.partition": "NO_LEADER ReplicatedPartition=Partition"},
    "handlers.api.gathered_groups": {
        ".compat.adapters": "ask_all ask_once",
        "typing": "Ask=Callable Callable Part=Any Sequence TypeVar",
        ".handlers.api.api_15_describe_groups": "ApiError annotations",
    },
    "replica.replica_manager": {
        ".replica.list_offsets": "OffsetsByTime end_offset_for_leader_epoch",
        ".replica.offset_requests": "DeleteRecordsPartition DeleteRecordsResult EpochEndOffset "
        "LeaderEpochPartition",
        ".replica.replica_statistics": "ReplicaManagerStatistics WaitingStatistics",
    },
    "replica.delayed_delete_records": {".replica.offset_requests": "DeleteRecordsResult"},
    "config.providers": {".config.java_regex": "compile_java"},
    "replica.manager": {".compat.adapters": "ReplicaManager"},
    "handlers.api.api_01_fetch": {
        ".compat.adapters": "FIRST_WITH_ZSTD fetch_params",
        ".fetch.request": "Callable INITIAL_EPOCH Respond full_partitions",
        ".handlers.request": "INLINE_ENTRIES_MAX Steps in_thread partial",
    },
    "replica.fetch": {
        "collections.abc": "Callable",
        "typing": "TYPE_CHECKING",
        ".compat.fetch": "SharedOutcome",
        "": "UNTOLD_CLIENT=UNKNOWN_CLIENT",
    },
    "replica.cold_lookups": {".compat.fetch": "Asked Fetch", ".fetch.service": "Respond"},
    "timing.purgatory": {".compat.fetch": "FIRST_TRIES_MAX Held"},
    "fetch.shared_reads": {".compat.fetch": "Key READS_MAX SharedOutcome SharedRead SharedReads key_of"},
    "fetch.delayed_fetch": {
        ".fetch.delayed_fetch": "reason_to_answer=reason_to_respond "
        "reason_to_answer_now=reason_to_respond_now"
    },
    "fetch.encoding": {
        ".compat.fetch": "RESPONSE_START_BYTES response_start encode_response=encode_fetch_response "
        "encode_response_in_python=encode_fetch_response",
        ".fetch.response": "DIRECT_VERSIONS=NATIVE_VERSIONS FIRST_WITH_TOPIC_IDS",
    },
    "handlers.produce_encoding": {
        ".compat.fetch": "encode_response=encode_produce_response "
        "encode_response_in_python=encode_produce_response",
        ".handlers.api.api_00_produce": "DIRECT_VERSIONS=NATIVE_VERSIONS FIRST_WITH_TOPIC_IDS",
    },
    "protocol.compression_sizes": {".compat.codecs": "lz4_size_max zstd_size_max"},
    "protocol.fetch_codec": {
        ".compat.codecs": "empty_response plain_response=fetch_response request_decoder=fetch_decoder "
        "response_start",
        ".fetch.encoding": "PLAIN_RESPONSE_VERSIONS=DIRECT_VERSIONS RESPONSE_START_BYTES",
    },
    "protocol.produce_codec": {
        ".compat.codecs": "plain_response=produce_response request_decoder=produce_decoder",
        ".handlers.produce_encoding": "PLAIN_RESPONSE_VERSIONS=DIRECT_VERSIONS",
    },
    "registry.formats.protobuf_compatibility": {".compat.registry": "problems"},
    "coordinator.classic.group": {"": "told_ids=format_member_ids"},
    "coordinator.classic.sessions": {"": "HELD_UP_FROM_MS=STALL_MIN_MS HELD_UP_GRACE_MS=STALL_GRACE_MS"},
    "config.status": {
        "": "NO_GROUP_TYPE=NOT_IMPLEMENTED NO_KERBEROS=TICKETS_RENEWED",
        ".compat.config_tables": "NO_TOKENS",
    },
    "coordinator.consumer.core": {
        ".coordinator.consumer.epoch_groups": "JOIN REBALANCE SESSION SYNC",
        _LONG: "may_lag",
    },
    "coordinator.consumer.group": {
        ".coordinator.consumer.epoch_group": "ConsumerGroupState FIRST_EPOCH",
        ".coordinator.consumer.member": "PartitionEpochs",
    },
    "coordinator.consumer.migration": {"": "staying=remaining_members held=owned_partitions"},
    "handlers.authorization.ahead": {_LONG: "decide_ahead=no_steps"},
    "storage.producer_state.draft": {_LONG: "SnapshotDraft"},
    "admin_socket.local_fetch_sessions": {_LONG: "SESSIONS_PER_PIECE"},
    "admin_socket.local_statistics": {_LONG: "IMAGE_PARTITIONS_PER_PIECE PARTITIONS_PER_PIECE"},
    "admin_socket.transaction_statistics": {_LONG: "IDS_PER_PIECE"},
    "storage.retention": {".base.clock": "Clock", ".compat.clocks": "timeline_of", _LONG: "LOGS_PER_TURN"},
    "coordinator.runtime.log_loader": {_LONG: "RECORDS_PER_STEP"},
    "base.sorting": {_LONG: "sorted_in_parts", ".timing.steps": "Item"},
    "timing.steps": {_LONG: "run_in_slices run_slice", "": "in_thread_alone=in_thread"},
    "coordinator.runtime.pacing": {
        _LONG: "Pacer REPEATS_MAX RUN_SIZE THREAD_SIZE encoded_ahead",
        ".timing.steps": "T",
    },
    "coordinator.runtime.outcome": {_LONG: "EncodedRecord"},
    "coordinator.consumer.description": {_LONG: "describe"},
    "coordinator.consumer.regex": {_LONG: "NAMES_PER_STEP"},
    "coordinator.consumer.topics": {_LONG: "PROMPT_TOPICS_MAX TOPIC_SIZE may_lag"},
    "coordinator.consumer.update": {".timing.steps": "T"},
    "coordinator.streams.topology": {_LONG: "ENTRY_SIZE topology_size"},
    "handlers.api.lost_positions": {".compat.lost_positions": "lower_lost_positions"},
    "controller.history": {".compat.lost_positions": "is_recent"},
    "handlers.fast_commits": {".compat.lost_positions": "is_recent"},
    "backup.copying": {".storage.backup_marks": "MARK_FILE"},
    "server.new_history": {".storage.backup_marks": "MARK_FILE"},
    "offline.doctor.backup_mark": {".storage.backup_marks": "MARK_FILE", _FINDINGS: "Fix Severity"},
    "handlers.api.group_requests": {
        ".net.connection": "Connection",
        _LONG: "write_paced",
        "": "Result=Response",
    },
    "fetch.session_partitions": {_LONG: "MARKED_PER_TURN"},
    "replica.hosted_partitions": {_LONG: "DELETED_PER_TURN OPENED_PER_TURN TURN_MS"},
    "storage.checkpoints.stale_entries": {_LONG: "INLINE_LOGS_MAX", ".storage.log_registry": "log"},
    "storage.log_cleaner.cleaner": {
        ".base.clock": "Clock",
        ".compat.clocks": "timeline_of",
        _LONG: "LOGS_PASSED_PER_PIECE LOGS_PER_PIECE PRODUCER_STEPS_PER_PIECE",
    },
    "coordinator.offsets.cleanup": {
        ".compat.clocks": "timeline_of",
        "": "LOOKED_AT_MAX=SCANNED_OFFSETS_MAX",
        "itertools": "islice",
    },
    "coordinator.offsets.fetches": {
        "": "AnswerRoom=ResponseBudget",
        _LONG: "Steps fetch_all_in_steps",
        "itertools": "chain islice",
        "operator": "attrgetter",
        "typing": "Collection Mapping NamedTuple",
    },
    "coordinator.runtime.append_errors": {"": "told_error=client_error"},
    "coordinator.runtime.appender": {".compat.coordinators": "append_request"},
    "coordinator.runtime.runtime": {"": "TELL_LOAD_FROM_US=LOAD_LOG_INTERVAL_US"},
    "coordinator.transactions.changes": {"": "is_end_due=should_end_transaction"},
    "coordinator.transactions.state": {"": "LAST_EPOCH_GIVEN=ISSUED_EPOCH_MAX"},
    "handlers.api.transaction_requests": {"": "told_error=client_error"},
    "cli.explain.output": {"": "answer_lines=response_lines"},
    "client.cluster": {"": "Answer=Result Patience=Backoff", **_api_keys("METADATA")},
    "client.groups": {
        "": "Answer=Result",
        **_api_keys(
            "OFFSET_COMMIT OFFSET_FETCH FIND_COORDINATOR DESCRIBE_GROUPS LIST_GROUPS DELETE_GROUPS "
            "OFFSET_DELETE CONSUMER_GROUP_DESCRIBE SHARE_GROUP_DESCRIBE STREAMS_GROUP_DESCRIBE"
        ),
    },
    "client.admin": _api_keys("METADATA LIST_OFFSETS CREATE_TOPICS DELETE_TOPICS CREATE_PARTITIONS"),
    "client.configs": _api_keys("DESCRIBE_CONFIGS INCREMENTAL_ALTER_CONFIGS LIST_CONFIG_RESOURCES"),
    "client.connection": _api_keys("API_VERSIONS"),
    "client.consumer": _api_keys("FETCH"),
    "client.log_dirs": _api_keys("ALTER_REPLICA_LOG_DIRS DESCRIBE_LOG_DIRS"),
    "client.producer": _api_keys("PRODUCE INIT_PRODUCER_ID"),
    "image.cluster": _api_keys("API_VERSIONS METADATA"),
    "redrive.origins": {".redrive.decision": "CLOCK_SKEW_MS", ".compat.redrive": "SentRecords"},
    "redrive.run": {".redrive.decision": "RECORD_HEADER"},
    "client.transactions": {
        "": "Answer=Result",
        **_api_keys(
            "FIND_COORDINATOR WRITE_TXN_MARKERS DESCRIBE_PRODUCERS DESCRIBE_TRANSACTIONS LIST_TRANSACTIONS"
        ),
    },
    "admin_socket.explain.log": {
        "typing": "Final NamedTuple",
        ".storage.append_info": "FetchDataInfo",
        "": "HEADERS_TOLD_MAX=REPORTED_HEADERS_MAX",
        ".compat.explain": "LogRead batch_scan explain_log_read log_read",
    },
    "base.timeline": {".compat.clocks": "timeline_of"},
    "admin_socket.explain.partition": {".compat.explain": "ExplainError"},
    "admin_socket.explain.request": {".compat.explain": "cold_pages", ".replica.fetch": "bounded_limits"},
    "admin_socket.explain.query": {"": "FetchQuestion=FetchQuery question_of=parse_query"},
    "handlers.api.api_08_offset_commit": {
        ".compat.lost_positions": "lower_lost_positions",
        "": "TopicAnswer=TopicResponse",
    },
    "handlers.api.api_09_offset_fetch": {
        "": "GroupAnswer=GroupResponse TopicAnswer=TopicResponse",
        _LONG: "fetch_all_in_steps",
        ".timing.steps": "Steps gather",
    },
    "handlers.api.api_28_txn_offset_commit": {
        ".compat.lost_positions": "lower_lost_positions",
        "": "TopicAnswer=TopicResponse PartitionAnswer=PartitionResponse",
    },
    "handlers.api.api_47_offset_delete": {"": "TopicAnswer=TopicResponse"},
    "offline.doctor.directory": {
        "": "look_at_root=examine_root questions=partitions_to_examine twins=find_duplicate_partitions"
    },
    "offline.doctor.examination": {
        "": "Tell=OnProgress",
        ".storage.topic_partition": "TopicPartition",
        ".storage.loading.directory_check": "check_formats",
    },
    "offline.doctor.restore": {
        ".compat.repair": "batches_from",
        ".offline.doctor.examination": "examine_locked",
        _FINDINGS: "PartitionReport",
    },
    "offline.doctor.named_copy": {
        ".offline.doctor.losses": "offsets_options",
        ".offline.doctor.sources": "NamedCopy",
    },
    "offline.doctor.remote_copy": {
        ".compat.repair": "require_remote_tier",
        ".offline.doctor.remote": "examine_again",
        ".offline.doctor.sources": "downloaded_losses",
    },
    "offline.doctor.partition": {
        "": "PartitionQuestion=PartitionToExamine",
        ".compat.repair": "EpochRuns Held OffsetIndexCheck TimeIndexCheck TransactionIndexCheck compare",
        ".storage.indexes.aborts_check": "stored_aborts",
        ".storage.loading.verdict": "lost_start",
        ".storage.log": "HOLE",
    },
    "offline.doctor.batches": {".storage.repair.survey": "WHOLE_BATCH_BYTES_MAX WINDOW_BYTES"},
    "storage.quarantine": {".compat.storage": "find_batches"},
    "storage.expiry_hold_file": {".compat.storage": "note_beginning read_beginning_ms"},
    "offline.doctor.rewriting": {
        "": "SegmentMending=SegmentRewrite",
        ".compat.adapters": "mend_segment",
        ".protocol.lost_offsets": "ATTRIBUTES_POSITION HEADER HEADER_BYTES LOG_OVERHEAD_BYTES MAGIC crc32c",
    },
    "cli.group_offsets": {"": "Held=PartitionOffsets"},
    "config.broker_checks": {"": "FIXED_HERE=STARTUP_ONLY_KEYS", "types": "MappingProxyType"},
    "controller.elections": {
        "": "answer_election=election_results",
        ".controller.partition_changes": "all_partitions",
    },
    "controller.node_records": {"": "farewell_records=shutdown_records"},
    "replica.produce": {"": "LOG_START_UNTOLD=ERRORS_WITHOUT_LOG_START"},
    "server.log_cleaning": {".base.clock": "Clock", "": "FIRST_LOOK_MS=FIRST_CHECK_MS"},
    "server.worker_threads": {"": "HelperThreads=WorkerThreads"},
    "storage.compaction.batch_filter": {".compat.compaction": "Kept rewritten_batch"},
    "storage.compaction.batch_rewrite": {".compat.compaction": "Kept rewritten_batch"},
    "storage.compaction.offset_map": {".compat.compaction": "WAITING_KEYS_MAX"},
    "storage.compaction.task_json": {"": "decode_answer=decode_reply"},
    "storage.log_cleaner.trouble": {"": "NO_ROOM=DISK_FULL NOT_THE_DISK=RESOURCE_SHORTAGES"},
    "storage.segment_age": {"": "SegmentAge=MaxTimestamp read_age=read_max_timestamp"},
    "storage.slice_check": {
        "": "SliceQuestion=SliceToCheck",
        ".protocol.record_batch": "ATTRIBUTES_POSITION HEADER_BYTES LOG_OVERHEAD_BYTES MAGIC",
        ".storage.batch_scan": "Struct crc_matches_at",
    },
    "system.child_process": {
        "": "be_humble=lower_priority",
        ".compat.adapters": "read_message",
        ".system.signals": "signal",
    },
    "net.local_listener": {".system.file_calls": "reachable"},
    "web.metrics_process": {
        "": "TEND_INTERVAL_MS=CHECK_INTERVAL_MS SETTLED_MS=STABLE_AFTER_MS",
        ".system.child_process": "spawn_module",
        ".system.signals": "signal",
    },
    "web.scrape": {"": "ANSWER_TIMEOUT_S=RESPONSE_TIMEOUT_S"},
    "client.selection": {".client.record_filter": "Decode RecordFilter"},
    "cli.record_text": {
        ".client.record_json": "record_document record_to_json",
        ".protocol.message_json": "bytes_to_json",
    },
    "web.console.records": {".compat.adapters": "SCAN_BYTES_MAX"},
    "cli.consume": {".compat.decoding": "decoding_renderer"},
    "cli.schema_options": {".compat.decoding": "decoding_renderer"},
    "cli.run_command": {".exploration.front_ends.unattended": "exiting_at_stop_signals run_unattended"},
    "testing.exploration": {
        ".exploration.front_ends.pytest_hooks": "Explorer Injector",
        ".compat.exploration": "comparison consumer_rules links logins output_rules safety",
    },
    "exploration.observing.history": {".testing.name_patterns": "matches", ".testing.events": "json"},
    "exploration.judging.properties.tables": {".exploration.reporting.advice": "COMMIT_LAST"},
    "exploration.judging.properties.commit_order": {".exploration.reporting.advice": "COMMIT_LAST"},
    "exploration.judging.properties.progress": {".compat.exploration": "LIFTED"},
    "exploration.observing": {},
    "exploration.observing.marks": {".testing.outcome.tables": "MARK_MAX MARK_MIN"},
    "compat.links": {".compat.exploration": "keyed_output"},
    "testing.exploration.consumer_rules": {
        ".compat.exploration": "last_offset never_returns quits skipped uncommitted"
    },
    "testing.exploration.output_rules": {
        ".compat.exploration": "aborted ahead commits dropped reordered resent "
        "split_key transactions unnoticed"
    },
    "exploration.judging.ledger": {".compat.exploration": "weight", "itertools": "accumulate"},
    "exploration.planning.request_plan": {".compat.exploration": "plan"},
    "exploration.running.settling": {".compat.exploration": "reaches_zero_lag"},
    "testing.exploration.safety": {
        ".compat.exploration": "clear",
        ".exploration.judging.verdicts": "Clearance",
    },
    "exploration.running.search": {".compat.exploration": "clearance_of verdicts_of"},
    "exploration.judging.verdicts": {
        ".compat.exploration": "LIFTED judge other_difference",
        ".exploration.judging.properties": "ONCE",
        ".testing.events": "HEARTBEATS OLD_TIMESTAMPS",
    },
    "testing.kinds": {".compat.exploration": "Placement Site"},
    "testing.fault_plan": {
        ".exploration.planning.fault": "Fault",
        ".exploration.reporting.findings": "check_acceptance",
        ".exploration.planning.request_plan": "unplanned",
        ".compat.exploration": "plan",
    },
    "testing.fault_search": {
        ".exploration.reporting.findings": "Findings Outcome excerpt",
        ".exploration.running.search": "search",
        ".exploration.running.trial": "Seen Trial",
    },
}
"""Module -> target module -> the names that moved there, separated by spaces; `old=new` for a renamed one.

The target "" is the module itself. A moved module is listed by its new path. One that no longer exists
consists of these names alone.
"""

MEMBERS: dict[str, dict[str, dict[str, str]]] = {
    "compat.adapters": {
        "ReplicaManager": {"fetches": "complete_parked_fetches fetch reader selects_replicas settle verifier"}
    },
    "diagnosis.case": {"Case": {".compat.diagnosis": "doubts finished on_time throttled"}},
    "registry.changes": {"Candidate": {"": "means=is_equivalent_to"}},
    "registry.state": {"State": {"": "grows_by=counts_against_limit"}},
    "registry.formats.json_keywords": {"Node": {".compat.registry": "children"}},
    "timing.token_bucket": {"Bucket": {".compat.pacing": "bytes_per_second limit"}},
    "fetch.delayed_fetch": {"DelayedFetch": {".compat.fetch": "shared_read"}},
    "storage.segment": {"LogSegment": {".compat.storage": "remembers"}},
    "replica.fetch": {
        "FetchParams": {".compat.fetch_params": "checked cold_tries may_wait when_parked __getstate__"}
    },
    "replica.fast_results": {"DecodedFetch": {".compat.fetch": "has_rack"}},
    "fetch.request": {"PendingFetch": {"": "respond_within_quota=finish"}},
    "handlers.request_log": {"RequestLogEntry": {".compat.fetch": "telling"}},
    "replica.cold_lookups": {"ColdLookups": {".compat.fetch": "fetch_later"}},
    "timing.purgatory": {"Purgatory": {".compat.fetch": "has_more_to_try"}},
    "net.connection": {
        "Connection": {
            "": "let_go=resume mute=pause send_answer=flush unmute=resume",
            ".compat.net": "copied hold_back request_in_hand requests_ahead",
        }
    },
    "net.idle_connections": {"Idler": {"": "request_in_hand=is_busy"}},
    "net.listener_traffic": {"ListenerTraffic": {".compat.net": "whole_bytes_max"}},
    "net.output": {"OutputQueue": {"": "doubt=forget_cached", ".compat.net": "flush"}},
    "net.reactor": {"Reactor": {".compat.net": "hold_back let_go"}},
    "net.request_budget": {"Sender": {"": "let_go=resume"}, "RequestBudget": {".compat.net": "is_waiting"}},
    "replica.appends": {"Appends": {".compat.storage": "reports_old_duplicates"}},
    "replica.partition": {"Partition": {"replica_set": "followers isr replicas"}},
    "storage.change_watch": {"ChangeWatch": {"": "tell=notify"}},
    "storage.checkpoints.log_checkpoints": {
        "LogCheckpoints": {
            ".compat.storage": "rewrite_in_steps write_high_watermarks_in_steps write_log_starts_in_steps "
            "write_recovery_points_in_steps write_some_epochs",
            _LONG: "reopened",
        }
    },
    "storage.loading.directory_loading": {
        "LogOpening": {".compat.storage": "gapless_from"},
        "LoadedDirectory": {".compat.repair": "copying damaged problems unopened"},
    },
    "storage.log_registry": {
        "LogRegistry": {
            "": "directory_of_unopened=directory_of",
            ".compat.repair": "begin_copy damaged_unopened empty_unopened",
        }
    },
    "storage.repair.log_repair": {"Replicas": {".compat.repair": "advice are_all_running leader_start"}},
    "storage.repair.survey": {"Damage": {".compat.repair": "damage holders is_unprovable"}},
    "storage.repair.unopened": {"UnopenedRepair": {".compat.repair": "delete_before"}},
    "offline.doctor.batches": {"SegmentScan": {".compat.repair": "resync"}},
    "offline.doctor.findings": {"PartitionReport": {".compat.repair": "is_corrupt"}},
    "cluster.loss_consent": {"LossConsent": {".compat.repair": "covers_unopened"}},
    "cluster.replica_fetchers": {"ReplicaFetchers": {".compat.repair": "suspend"}},
    "storage.flush.scheduler": {"FlushScheduler": {".compat.storage": "flush_due"}},
    "storage.producer_state.entry": {
        "ProducerState": {".compat.storage": "batches is_old_duplicate run_max_timestamp run_start"}
    },
    "storage.producer_state.states": {
        "ProducerStates": {
            ".compat.storage": "earlier remove_expired",
            _LONG: "draft_snapshot=no_steps has_large_snapshot",
        }
    },
    "storage.log": {
        "Log": {
            "truncation": "prepare_truncation=prepare restart_after_remote restart_step truncate_fully "
            "truncate_step truncate_to",
            "replacer": "replace_segments=begin step_replacement=step",
            ".compat.storage": "may_lack_start",
            _LONG: "is_slow_roll_due",
        }
    },
    "storage.log_manager": {
        "LogManager": {
            "registry": "add checkpoint_high_watermarks checkpoints config delete flush_times future_logs "
            "get get_or_create group_commit high_watermarks logs logs_of made_future_logs make_future_logs "
            "moving open_in placement set_aside settle_future_logs unopened "
            "when_log_starts_are_written retention_high_watermark"
        }
    },
    "coordinator.classic.group": {"ClassicGroup": {".compat.coordinators": "is_simple"}},
    "coordinator.classic.rebalance": {"ClassicRebalances": {"": "answer_syncs=respond_to_syncs"}},
    "coordinator.consumer.core": {"ConsumerGroupCore": {"": "start_rebalance=start_rebalance_timeout"}},
    "coordinator.consumer.member": {"ConsumerGroupMember": {"": "away=temporarily_left"}},
    "coordinator.consumer.update": {
        "ConsumerGroupUpdate": {
            "": "plan_move=move_member wishes_other_assignor=changes_assignor",
            _LONG: "finish",
        }
    },
    "coordinator.consumer.epoch_group": {"EpochGroup": {_LONG: "changes"}},
    "coordinator.consumer.group": {"ConsumerGroup": {_LONG: "recheck rechecks"}},
    "coordinator.consumer.groups": {"ConsumerGroups": {_LONG: "describe=describe_groups"}},
    "coordinator.consumer.regex": {"RegexResolution": {_LONG: "step"}},
    "coordinator.consumer.subscriptions": {
        "Counts": {_LONG: "has_any"},
        "Subscriptions": {_LONG: "topic_count"},
    },
    "coordinator.consumer.topics": {"GroupTopics": {_LONG: "changes forget"}},
    "coordinator.share.group": {"ShareGroup": {_LONG: "recheck rechecks subscribe subscribed topics_after"}},
    "handlers.routes": {"Bound": {_LONG: "inline_entries_max"}},
    "security.authorizer": {"Authorizer": {_LONG: "reserve"}},
    "storage.compaction.offset_map": {"OffsetMap": {".compat.compaction": "offsets_of put_all"}},
    "storage.compaction.verdicts": {
        "Verdicts": {".compat.compaction": "mark_keyless mark_seen mark_tombstones"}
    },
    "storage.log_cleaner.run": {"CleaningRun": {_LONG: "checkpoint_failures"}},
    "controller.controller": {"Controller": {_LONG: "delete_topics"}},
    "metadata.image_types": {"MetadataDelta": {".compat.storage": "topic_names_deleted"}},
    "offline.doctor.cluster": {"Cluster": {".compat.storage": "deleted_topics"}},
    "replica.hosted_partitions": {"HostedPartitions": {_LONG: "stale_entries"}},
    "storage.checkpoints.checkpoint_writes": {"CheckpointWrites": {_LONG: "newest"}},
    "storage.checkpoints.stale_entries": {"StaleEntries": {_LONG: "delays when_rewritten"}},
    "coordinator.offsets.group_offsets": {"GroupOffsets": {".compat.coordinators": "deleted_topics"}},
    "coordinator.runtime.log_loader": {"LogLoader": {"": "bring_in=prefetch"}},
    "coordinator.runtime.runtime": {"CoordinatorRuntime": {"": "topic_is=set_topic"}},
    "coordinator.transactions.coordinator": {
        "TransactionCoordinator": {"": "has_followed_logs=has_aborted_lost"}
    },
    "coordinator.transactions.markers": {"MarkerWriter": {"": "write_until_none_is_left=write_to_leaders"}},
    "exploration.reporting.findings": {
        "Findings": {".compat.testing": "gaps", ".compat.exploration": "summary unrelated"}
    },
    "exploration.observing.history": {
        "History": {
            ".compat.exploration": "committed_outputs input_count inputs is_input outputs readers "
            "seeds sources verifiers"
        }
    },
    "exploration.judging.ledger": {"Account": {".compat.exploration": "is_linked shapes"}},
    "testing.outcome.tables": {"Catalog": {".compat.exploration": "add_sequences"}},
    "exploration.judging.properties.result": {
        "Verdict": {".compat.verdicts": "broader calls is_from_test is_habit"}
    },
    "testing.kinds": {
        "FaultKind": {".compat.exploration": "aims_at checks failure_counts plan planned redelivers roles"}
    },
    "compat.comparison": {
        "Comparison": {
            "ledger": "after_hit committed=commit_text departure group=group_text hit is_finished is_unread "
            "missing name named=record_text place=partition_text redelivery surplus"
        }
    },
    "testing.processes": {"NodeProcess": {".compat.testing": "send_signal"}},
    "redrive.origins": {"Origins": {".compat.redrive": "is_superseded mismatch scan"}},
    "client.cluster": {"Retry": {"": "patience=backoff"}},
    "client.connection": {"Conversation": {"": "handshake_answered=handshake_received"}},
    "offline.doctor.producers": {
        "ProducerTracker": {"": "lost_some=mark_uncertain", ".compat.repair": "abort"}
    },
    "offline.doctor.sources": {"NamedCopy": {".compat.repair": "take_rest"}},
    "offline.doctor.repair": {"Repaired": {"": "did=record"}},
    "fetch.session": {
        "CachedPartition": {
            "": "told_high_watermark=sent_high_watermark told_log_start_offset=sent_log_start_offset "
            "told=mark_sent"
        },
        "FetchSession": {"": "news=select_changed move_behind=move_to_end"},
    },
    "fetch.session_partitions": {
        "QuietChanges": {"": "tell=notify"},
        "SessionPartitions": {"": "move_behind=move_to_end"},
    },
    "replica.quiet_readers": {
        "ChangeListener": {"": "tell=notify"},
        "QuietReaders": {"": "told=has_changed"},
    },
    "server.log_cleaning": {"LogCleaning": {"": "look_now=check_now"}},
    "server.log_moves": {"LogMoves": {"": "tell_all=report_all_directories tell=report_directories"}},
    "storage.log_cleaner.trouble": {"CleanerTrouble": {"": "met=run_failed went_well=run_succeeded"}},
    "storage.retention": {
        "Retention": {"": "wants_turn=has_step look_at_soon=check_soon take_turn=run_step", _LONG: "run_step"}
    },
}
"""Module -> class -> target -> the members that moved there, written as in NAMES.

A target is the attribute that holds a collaborator, "" for the object itself, or a module with a leading dot.
The members of its class of the same name, or else its own, are lent to the released class when first used.
"""

PARAMETERS: dict[str, dict[str, str]] = {
    "redrive.unsent_letters": {"sent_spans": "unverified"},
    "coordinator.consumer.groups": {"ConsumerGroups.heartbeat": "pacer"},
    "coordinator.consumer.heartbeat": {"heartbeat": "pacer", "replace_static_member": "pacer"},
    "coordinator.consumer.resolution": {"note_regex": "defer"},
    "coordinator.consumer.update": {"ConsumerGroupUpdate.__init__": "pacer"},
    "coordinator.share.group": {"ShareGroup.__init__": "subscribed rechecks"},
    "coordinator.share.membership": {"ShareMembership.heartbeat": "pacer"},
    "coordinator.streams.description": {"partitions_by_endpoint": "pacer"},
    "coordinator.streams.groups": {"StreamsGroups.layout": "pacer"},
    "coordinator.streams.heartbeat": {"heartbeat": "pacer"},
    "exploration.reporting.findings": {"Findings.__init__": "unrelated"},
    "fetch.request": {"serve_fetch": "asked"},
    "fetch.response": {"write_response": "shared"},
    "fetch.verifier": {"FetchVerifier.verified": "params=attempt"},
    "replica.replica_manager": {"ReplicaManager.__init__": "held"},
    "timing.purgatory": {"Purgatory.__init__": "held"},
    "handlers.routes": {"Bound.__init__": "inline_entries_max"},
    "metadata.image_types": {"MetadataDelta.__init__": "topic_names_deleted"},
    "offline.doctor.cluster": {"Cluster.__init__": "deleted_topics"},
    "replica.hosted_partitions": {"HostedPartitions.open_waiting": "may_wait"},
    "storage.checkpoints.stale_entries": {"StaleEntries.__init__": "logs"},
}
"""Module -> function -> its removed last parameters, whose arguments are accepted and ignored.

`old=new` is a renamed one.
"""

_WITHOUT_STEPS = "clock", "expiry_ms hold hold_on", ".compat.clocks:WithoutSteps"
_TIMELINE = "clock", "expiry_ms", ".base.timeline:Timeline"

COMPLETED: dict[str, dict[str, tuple[str, str, str]]] = {
    "net.connection": {
        "Connection.__init__": (
            "transport", "reset_on_close retry_bytes tcp_state", ".compat.net:CompletedTransport"
        )
    },
    "controller.controller": {"Controller.__init__": _WITHOUT_STEPS},
    "controller.metadata_feed": {"MetadataFeed.__init__": _WITHOUT_STEPS},
    "coordinator.model.group": {"GroupContext.__init__": _WITHOUT_STEPS},
    "coordinator.transactions.coordinator": {"TransactionCoordinator.__init__": _TIMELINE},
    "metadata.metadata_log": {"MetadataLog.__init__": _WITHOUT_STEPS},
    "server.cluster_member": {"ClusterMember.__init__": _WITHOUT_STEPS},
    "server.controller_node": {"ControllerNode.__init__": _TIMELINE},
    "storage.loading.directory_loading": {"LogOpening.__init__": _WITHOUT_STEPS},
    "storage.log_cleaner.cleaner": {"LogCleaner.__init__": _WITHOUT_STEPS},
    "storage.log_manager": {"LogManager.__init__": _WITHOUT_STEPS},
    "storage.retention": {"RetentionRules.at_present": _WITHOUT_STEPS},
    "storage.segment_factory": {"SegmentFactory.__init__": _WITHOUT_STEPS},
    "tiered.context": {"TieredContext.__init__": _WITHOUT_STEPS},
}  # fmt: skip
"""Module -> method -> a parameter, the members that its argument now needs, and what adds missing ones."""

KEYWORDS: dict[str, dict[str, tuple[str, str]]] = {
    "exploration.judging.properties.result": {
        "Verdict": (".compat.verdicts", "broader calls is_from_test is_habit")
    },
}
"""Module -> class -> the module whose `convert` translates the keywords that it took, and those keywords."""

WRAPPED: dict[str, dict[str, str]] = {
    "fetch.reader": {"FetchReader": ".compat.replaced_read:with_released_members"},
}
"""Module -> class -> the `module:decorator` that gives the class its released members."""
