"""Fixed limits on the memory and event loop time that a peer or a disk can make this process use.

Limits that users can set are in the configuration, under Kafka's names.
"""

READ_CHUNK_BYTES = 64 * 1024
"""The size of an ordinary socket read. The rest of a large request is read in larger parts.

Large enough that a pipelining client needs one recv per iteration, small enough not to starve the others.
"""

CONNECTION_MEMORY_BYTES_MAX = 512 * 1024 * 1024
"""The default of connections.max.memory.bytes."""

LOGIN_MEMORY_BYTES_MAX = 128 * 1024 * 1024
LOGIN_BYTES = 16 * 1024
LOGIN_RECEIVED_FACTOR = 6
"""The total memory for connections that have not authenticated, and how each is charged.

A connection counts as a fixed amount plus a multiple of the bytes received, because a SASL exchange keeps
messages as text.
"""

LOGIN_REQUESTS_MAX = 32
"""Requests per login. SCRAM after two ApiVersions requests takes five."""

TLS_HANDSHAKES_MAX = 2048
"""Concurrent TLS handshakes. OpenSSL holds up to about 200 KiB for each."""

KEPT_NAME_CHARS_MAX = 255
"""The length of a client-supplied name that is kept only for display."""

REQUEST_OBJECTS_MAX = 2_000_000
"""Array entries in any decoded message, stored records and responses included. Requests have lower limits."""

REQUEST_ENTRIES_MAX = 250_000
"""Array entries and tagged fields in one request: room for 100,000 topics of one partition each. APIs that
cannot divide their work have lower limits (handlers/routes.py)."""

REFUSED_ENTRIES_MAX = 300_000
"""A request over its limit is still decoded up to this many entries, so that each can get the error."""

REQUEST_BYTES_MAX = 32 * 1024 * 1024
"""The size of any request but Produce: room for 100,000 topic names of the maximum length."""

RESPONSE_BYTES_MAX = 100 * 1024 * 1024
"""A request's remaining entries fail once its response exceeds this, which is librdkafka's default limit."""

HEADER_TAGS_MAX = 1000
"""Tagged fields in a request header. Kafka defines none."""

STEP_US = 10_000
"""How long divisible work runs before other clients are served."""

TURN_MS = 50
"""How long a loop iteration serves requests in order of arrival, or runs timers or scheduled calls."""

LONG_REQUESTS_MAX = 2
"""Requests of one API that run at once beyond their first step: as many as there are worker threads."""

STEP_BYTES_PER_US = 256
"""The memory that a running request is assumed to allocate per microsecond: a few small objects."""

INLINE_ENTRIES_MAX = 16_384
"""A message with more array entries is decoded or encoded on a worker thread."""

INLINE_RESPONSE_BYTES_MAX = 256 * 1024
"""Larger parts of a chunked response are encoded on a worker thread."""

INLINE_BATCH_BYTES_MAX = 1024 * 1024 + 1024
INLINE_COMPRESSED_BYTES_MAX = 256 * 1024
INLINE_BATCH_RECORDS_MAX = 20_000
"""A record batch beyond any of these three is inspected on a worker thread."""

INLINE_ONE_BY_ONE_RECORDS_MAX = 1000
ONE_BY_ONE_RECORDS_MAX = 20_000
"""Limits on per-record work (assigning offsets, reporting invalid records), which takes microseconds each.

Above the first limit it runs on a worker thread. Above the second, it is done only for as many records as the
batch could hold uncompressed.
"""

SIZE_CHECKED_RECORDS_MAX = 1_000_000
"""Records in a batch whose records must each be checked against max.decompressed.message.bytes."""

PARTITIONS_PER_REQUEST_MAX = 10_000
"""Partitions that one request may create, as in Apache Kafka."""

FETCH_PARTITIONS_MAX = 100_000
"""Partitions in one fetch session, which can grow with every request."""

SESSION_PARTITIONS_MAX = 1_000_000
"""Partitions in all consumers' fetch sessions: a thousand per default cache slot, about 400 bytes each."""

SHARE_SESSION_PARTITIONS_MAX = 500_000
"""Partitions in all share sessions, plus the share partitions that are loaded."""

TOKENS_MAX = 20_000
TOKENS_PER_OWNER_MAX = 5000
TOKEN_RENEWERS_MAX = 50
TOKEN_PRINCIPAL_CHARS_MAX = 4096
"""Delegation tokens, and one's renewers and principal names. Creating them needs no permission."""

DEAD_LETTER_RANGES_MAX = 10_000
"""Offset ranges that a share partition may finish after a record that waits for the dead letter queue.

They must fit in one snapshot of its state.
"""

FAILED_SESSION_PARTITIONS_MAX = 1000
FAILED_SESSION_CHARS_MAX = 32_000
"""Unknown or denied partitions per session, and the length of their topic names. Clients can invent them."""

INLINE_FETCH_PARTITIONS_MAX = 2000
"""A fetch that has to read more partitions is read in steps and encoded on a worker thread."""

FAST_APPENDS_MAX = 1000
FAST_PRODUCE_BYTES_MAX = 3 * 1024 * 1024
"""Limits on a fast path Produce request, which runs in one step: its partitions and its bytes.

The bytes include what its batches decompress to.
"""

POSTPONED_BATCH_BYTES_MIN = (1 << 62, 24 * 1024, 1 << 62, 1 << 62, 64 * 1024)
"""By codec id: a busy broker decompresses a batch of this stored size on a worker thread.

Below it, and with snappy and lz4, waking two threads and passing the GIL costs more than the decompression.
"""

INLINE_ASSIGNMENT_SIZE_MAX = 20_000
"""An assignment's size is its partitions plus each member's topics. Larger ones run on a worker thread."""

SHARED_BATCH_TARGETS_SIZE_MAX = 10_000
"""Larger target assignments get a batch of their own, because a member's assignment might not fit beside
them. The size counts tasks, or four for each topic and one for every four partitions."""

PENDING_ASSIGNMENTS_SIZE_MAX = 1_000_000
"""The total size of assignments on worker threads, and of their results that wait for a heartbeat."""

STREAMS_TASKS_MAX = 25_000
"""The tasks of one streams group. One member may get them all, and reports each with two offsets."""

STREAMS_INPUTS_MAX = 100_000
"""Those tasks, each counted once for each of its input topics: what a list of endpoints goes through."""

TOPOLOGY_ENTRIES_MAX = 10_000
"""The subtopologies, topics, topic configs and copartition entries of one topology."""

STREAMS_REPORTS_BYTES_MAX = 64 * 1024 * 1024
"""The task offsets and topology descriptions of all streams groups, which are in no record."""

TOPIC_ATTEMPTS_MAX = 10_000
"""The internal topics of streams groups whose creation is remembered as under way or failed."""

TOPIC_CREATIONS_RUNNING_MAX = 32
"""Heartbeats whose internal topics are being created. In a cluster, each has been answered already."""

COORDINATOR_WRITE_BYTES_MAX = 16 * 1024 * 1024
"""Uncompressed records of one atomic coordinator write. Every record repeats the group id."""

COORDINATOR_STATE_BYTES_MAX = 512 * 1024 * 1024
"""The default of coordinator.max.state.bytes: about a million committed offsets."""

CONFIG_CHANGES_MAX = 500
"""Configuration keys of one resource in one request: more than any resource has."""

PATTERN_WORK_MAX = 5_000_000
"""Size of a pattern times the length of a transactional id. One match cannot be interrupted."""

RECORD_BYTES_MAX = 2_147_483_639
"""The default of max.decompressed.message.bytes."""

DECOMPRESSED_BATCH_BYTES_MAX = 128 * 1024 * 1024
"""The decompressed size of one batch during validation."""

READ_AHEAD_TOTAL_BYTES_MAX = 256 * 1024 * 1024
"""The page cache that the sequential readers of the last minute share for their read-ahead.

It gives 16 readers the default `cold.read.ahead.bytes`, and bounds the work that nobody may ask for.
"""

IDEMPOTENT_REQUESTS_MAX = 5
"""Unacknowledged Produce requests of an idempotent producer on one connection, as in Apache Kafka."""

COLD_READ_TRIES_MAX = 5
"""Retries of a read that needed a worker thread, after which it may block the event loop on the disk.

Two are for the indexes, one for the check of the batches, one for a read-ahead that ended too early, and one
for pages evicted or truncated in the meantime.
"""

TIME_SEARCH_TRIES_MAX = 64
"""COLD_READ_TRIES_MAX for a timestamp lookup, which may load many segments' indexes, a few per attempt."""

GROUPS_RESPONSE_BYTES_MAX = RESPONSE_BYTES_MAX
"""The size of a response about groups, not counting each group's first occurrence.

Otherwise a request of a few kilobytes could ask for all offsets or members of a large group a thousand times.
librdkafka reads no larger response.
"""


def kept_key(name: str) -> str:
    """Return a key of bounded length for a name from a peer. It is valid only in this process."""
    return name if len(name) <= KEPT_NAME_CHARS_MAX else f"{name[:KEPT_NAME_CHARS_MAX]}{hash(name):x}"
