"""Someone has decided, for each broker setting, what the fast path does about it."""

from barnabas.config.broker_table import KAFKA_KEYS, OWN_KEYS
from barnabas.config.definitions import TOPIC_SYNONYMS
from barnabas.config.status import APPLIED, SINGLE_NODE

ON_BOTH_PATHS = """
    add.partitions.to.txn.retry.backoff.max.ms add.partitions.to.txn.retry.backoff.ms
    allow.everyone.if.no.acl.found authorizer.class.name compatibility.kafka.version
    connections.max.memory.bytes connections.parked.fetch fetch.max.bytes fetch.mode fetch.tls.read.bytes
    max.incremental.fetch.session.cache.slots offset.metadata.max.bytes offsets.commit.timeout.ms
    offsets.topic.compression.codec queued.max.request.bytes quota.window.num quota.window.size.seconds
    replica.lag.time.max.ms super.users transaction.partition.verification.enable
"""
"""Python applies these around the extension, or passes them to it."""

DECLINED = """
    cold.read.ahead.bytes cold.read.threads compatibility.strict coordinator.max.state.bytes
    fetch.link.limit.enable fetch.verify.crc follower.replication.throttled.rate
    leader.replication.throttled.rate producer.id.max.count replica.selector.class request.log.file
"""
"""The fast path declines every request that one of these would change."""

WITHOUT_EFFECT = """
    advertised.listeners auto.create.topics.enable broker.heartbeat.interval.ms broker.id broker.rack
    broker.session.timeout.ms config.providers connection.failed.authentication.delay.ms
    connections.max.idle.ms connections.max.reauth.ms cordoned.log.dirs default.replication.factor
    delete.topic.enable errors.deadletterqueue.auto.create.topics.enable
    errors.deadletterqueue.topic.name.prefix group.consumer.assignment.interval.ms group.consumer.assignors
    group.consumer.heartbeat.interval.ms group.consumer.max.assignment.interval.ms
    group.consumer.max.heartbeat.interval.ms group.consumer.max.session.timeout.ms group.consumer.max.size
    group.consumer.migration.policy group.consumer.min.assignment.interval.ms
    group.consumer.min.heartbeat.interval.ms group.consumer.min.session.timeout.ms
    group.consumer.regex.refresh.interval.ms group.consumer.session.timeout.ms
    group.coordinator.rebalance.protocols group.initial.rebalance.delay.ms group.max.delay
    group.max.session.timeout.ms group.max.size group.min.session.timeout.ms
    initial.broker.registration.timeout.ms inter.broker.listener.name java.security.auth.login.config
    java.security.krb5.conf
    listener.security.protocol.map listeners log.dir log.dir.failure.timeout.ms log.dir.reserved.bytes
    log.dirs log.flush.offset.checkpoint.interval.ms log.flush.start.offset.checkpoint.interval.ms
    log.flush.threads log.initial.task.delay.ms log.repair.enable log.retention.check.interval.ms
    log.retention.future.timestamps log.scrub.bytes.per.second log.scrub.interval.ms
    max.connection.creation.rate max.connections max.connections.per.ip max.connections.per.ip.overrides
    max.request.partition.size.limit metrics.listener node.id num.partitions
    num.recovery.threads.per.data.dir num.replica.alter.log.dirs.threads num.replica.fetchers
    offsets.retention.check.interval.ms offsets.retention.minutes offsets.topic.num.partitions
    offsets.topic.replication.factor offsets.topic.segment.bytes partition.max.count process.roles
    producer.id.expiration.check.interval.ms producer.id.expiration.ms
    replica.alter.log.dirs.io.max.bytes.per.second replica.fetch.backoff.ms replica.fetch.max.bytes
    replica.fetch.min.bytes replica.fetch.response.max.bytes replica.fetch.wait.max.ms
    replica.high.watermark.checkpoint.interval.ms replica.socket.receive.buffer.bytes
    replica.socket.timeout.ms replication.quota.window.num replication.quota.window.size.seconds
    request.log.file.max.bytes request.timeout.ms security.inter.broker.protocol
    transaction.abort.timed.out.transaction.cleanup.interval.ms transaction.max.timeout.ms
    transaction.remove.expired.transaction.cleanup.interval.ms transaction.state.log.min.isr
    transaction.state.log.num.partitions transaction.state.log.replication.factor
    transaction.state.log.segment.bytes transactional.id.expiration.ms unsafe.accept.data.loss
    unsafe.drop.protections
"""
"""These cannot change the result of a Produce, Fetch or OffsetCommit in steady state."""

OTHER_AREAS = """
    console.allowed.hosts console.listener console.protobuf.messages console.protobuf.paths console.read.only
    controlled.shutdown.enable controlled.shutdown.timeout.ms controller.listener.names
    controller.quorum.bootstrap.servers controller.quorum.fetch.max.bytes
    controller.quorum.fetch.snapshot.max.bytes controller.quorum.request.timeout.ms
    controller.quorum.retry.backoff.ms controller.quorum.voters controller.quota.window.num
    controller.quota.window.size.seconds controller.socket.timeout.ms
    delegation.token.expiry.check.interval.ms delegation.token.expiry.time.ms delegation.token.max.lifetime.ms
    delegation.token.secret.key group.share.assignment.interval.ms group.share.delivery.count.limit
    group.share.heartbeat.interval.ms group.share.max.assignment.interval.ms
    group.share.max.delivery.count.limit group.share.max.heartbeat.interval.ms
    group.share.max.partition.max.record.locks group.share.max.record.lock.duration.ms
    group.share.max.session.timeout.ms group.share.max.share.sessions group.share.max.size
    group.share.min.assignment.interval.ms group.share.min.delivery.count.limit
    group.share.min.heartbeat.interval.ms group.share.min.partition.max.record.locks
    group.share.min.record.lock.duration.ms group.share.min.session.timeout.ms
    group.share.partition.max.record.locks group.share.record.lock.duration.ms group.share.session.timeout.ms
    group.streams.acceptable.recovery.lag group.streams.assignment.interval.ms group.streams.assignors
    group.streams.heartbeat.interval.ms group.streams.initial.rebalance.delay.ms
    group.streams.max.assignment.interval.ms group.streams.max.heartbeat.interval.ms
    group.streams.max.session.timeout.ms group.streams.max.size group.streams.max.standby.replicas
    group.streams.min.assignment.interval.ms group.streams.min.heartbeat.interval.ms
    group.streams.min.session.timeout.ms group.streams.min.task.offset.interval.ms
    group.streams.num.standby.replicas group.streams.rack.aware.assignment.tags
    group.streams.session.timeout.ms group.streams.task.offset.interval.ms
    group.streams.topology.description.plugin.class log.cleaner.backoff.ms log.cleaner.dedupe.buffer.size
    log.cleaner.enable log.cleaner.io.buffer.load.factor log.cleaner.io.buffer.size
    log.cleaner.io.max.bytes.per.second log.cleaner.threads metadata.log.dir
    metadata.log.max.record.bytes.between.snapshots metadata.log.max.snapshot.interval.ms
    metadata.log.segment.bytes metadata.log.segment.ms metadata.max.retention.bytes metadata.max.retention.ms
    remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms remote.log.cache.bytes
    remote.log.cache.dir remote.log.manager.copier.thread.pool.size
    remote.log.manager.copy.max.bytes.per.second remote.log.manager.expiration.thread.pool.size
    remote.log.manager.fetch.max.bytes.per.second remote.log.manager.task.interval.ms
    remote.log.manager.task.retry.backoff.max.ms remote.log.manager.task.retry.backoff.ms
    remote.log.reader.max.pending.tasks remote.log.reader.threads remote.log.storage.endpoint
    remote.log.storage.region remote.log.storage.system.enable remote.log.storage.url
    sasl.authentication.timeout.ms sasl.enabled.mechanisms sasl.jaas.config
    sasl.kerberos.principal.to.local.rules sasl.kerberos.service.name sasl.mechanism.controller.protocol
    sasl.mechanism.inter.broker.protocol sasl.oauthbearer.allow.unverified.audience
    sasl.oauthbearer.allow.unverified.issuer sasl.oauthbearer.client.credentials.client.id
    sasl.oauthbearer.client.credentials.client.secret sasl.oauthbearer.clock.skew.seconds
    sasl.oauthbearer.expected.audience sasl.oauthbearer.expected.issuer
    sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms
    sasl.oauthbearer.jwks.endpoint.retry.backoff.ms sasl.oauthbearer.jwks.endpoint.url
    sasl.oauthbearer.jwt.validator.class sasl.oauthbearer.scope sasl.oauthbearer.scope.claim.name
    sasl.oauthbearer.sub.claim.name sasl.oauthbearer.token.endpoint.url sasl.server.callback.handler.class
    sasl.server.max.receive.size schema.registry.allowed.hosts schema.registry.listener
    share.coordinator.cold.partition.snapshot.interval.ms
    share.coordinator.snapshot.update.records.per.snapshot share.coordinator.state.topic.compression.codec
    share.coordinator.state.topic.min.isr share.coordinator.state.topic.num.partitions
    share.coordinator.state.topic.prune.interval.ms share.coordinator.state.topic.replication.factor
    share.coordinator.state.topic.segment.bytes share.coordinator.write.timeout.ms
    socket.connection.setup.timeout.ms socket.dual.stack.enable socket.listen.backlog.size
    socket.receive.buffer.bytes socket.request.max.bytes socket.send.buffer.bytes ssl.cipher.suites
    ssl.client.auth ssl.enabled.protocols ssl.endpoint.identification.algorithm ssl.handshake.timeout.ms
    ssl.key.password ssl.keystore.certificate.chain ssl.keystore.key ssl.keystore.location
    ssl.keystore.password ssl.keystore.type ssl.principal.mapping.rules ssl.truststore.certificates
    ssl.truststore.location ssl.truststore.password ssl.truststore.type
"""
"""These belong to parts that the extension never replaces."""


def test_each_broker_setting_is_classified_once():
    applied = {row[0] for row in KAFKA_KEYS + OWN_KEYS if row[6] in (APPLIED, SINGLE_NODE)}
    topic_defaults = {name for synonyms in TOPIC_SYNONYMS.values() for name, _ in synonyms}
    wanted = applied - topic_defaults
    listed = (ON_BOTH_PATHS + DECLINED + WITHOUT_EFFECT + OTHER_AREAS).split()
    assert wanted <= set(listed), (
        f"{sorted(wanted - set(listed))}: the C extension serves most Produce, Fetch and OffsetCommit "
        "requests without their Python handlers, and would ignore this setting. Follow 'Adding a broker "
        "setting' in CONTRIBUTING.md, and then list the setting in tests/fast_path/test_broker_settings.py."
    )
    assert sorted(listed) == sorted(wanted)
