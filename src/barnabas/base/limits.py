"""Every bound on what a peer or a disk can make this process hold, each with its reason.

Bounds that a user sets have Kafka's configuration names and live with the configuration; these are
the ones that nobody needs to set.
"""

READ_CHUNK_BYTES = 64 * 1024
"""What one turn reads from one connection into its shared buffer: large enough that a pipelining
client costs one recv per turn, small enough that it cannot starve the others."""

CONNECTION_MEMORY_BYTES_MAX = 512 * 1024 * 1024
"""The default of connections.max.memory.bytes."""

LOGIN_MEMORY_BYTES_MAX = 128 * 1024 * 1024
LOGIN_BYTES = 16 * 1024
LOGIN_RECEIVED_FACTOR = 6
"""What connections that have not logged in may hold together, and what each counts as: a fixed amount, and
a multiple of what it has sent, because a SASL exchange keeps messages as text."""

LOGIN_REQUESTS_MAX = 32
"""Requests of one login. SCRAM after two ApiVersions requests takes five."""

TLS_HANDSHAKES_MAX = 2048
"""Under way at once. OpenSSL holds up to about 200 KiB for each."""

KEPT_NAME_CHARS_MAX = 255
"""Of a client's name that is kept only for display."""

REQUEST_OBJECTS_MAX = 2_000_000
"""Array entries in any decoded message, stored records and responses included. Requests have lower limits."""

REQUEST_ENTRIES_MAX = 250_000
"""Array entries and tagged fields in one request: room for 100,000 topics of one partition each. APIs that
cannot divide their work have lower limits (handlers/routes.py)."""

REFUSED_ENTRIES_MAX = 300_000
"""A request past its limit is still decoded up to here, so that each entry can carry the error."""

REQUEST_BYTES_MAX = 32 * 1024 * 1024
"""Of any request but Produce: room for 100,000 topic names of the greatest length."""

RESPONSE_BYTES_MAX = 100 * 1024 * 1024
"""Entries of a request fail once its response is larger. librdkafka reads no more by default."""

HEADER_TAGS_MAX = 1000
"""Tagged fields in a request header. Kafka defines none."""

STEP_US = 10_000
"""How long divisible work runs before other clients are served."""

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
"""Renumbering records or naming the wrong ones takes microseconds each. Above the first number it is done
on a worker thread; above the second, only for as many records as the batch could hold uncompressed."""

SIZE_CHECKED_RECORDS_MAX = 1_000_000
"""In a batch whose records have to be compared with max.decompressed.message.bytes."""

FETCH_PARTITIONS_MAX = 100_000
"""In one fetch session, which can grow with every request."""

SESSION_PARTITIONS_MAX = 1_000_000
"""In the fetch sessions of all consumers: a thousand in each of the default slots, about 400 bytes each."""

SHARE_SESSION_PARTITIONS_MAX = 500_000
"""Partitions in all share sessions, plus the share partitions that are loaded."""

FAILED_SESSION_PARTITIONS_MAX = 1000
FAILED_SESSION_CHARS_MAX = 32_000
"""Unknown or denied partitions that one session keeps, and their topics' names. Clients can make them up."""

INLINE_FETCH_PARTITIONS_MAX = 2000
"""A fetch that has to read more partitions is read in steps and encoded on a worker thread."""

FAST_APPENDS_MAX = 1000
FAST_PRODUCE_BYTES_MAX = 3 * 1024 * 1024
"""The partitions of a Produce request on the fast path, which takes one step, and its bytes together with
what they decompress to."""

INLINE_ASSIGNMENT_SIZE_MAX = 20_000
"""Partitions plus each member's topics, beyond which an assignor runs on a worker thread."""

PENDING_ASSIGNMENTS_SIZE_MAX = 1_000_000
"""The same measure, of all such runs and of the results that wait for a heartbeat."""

COORDINATOR_WRITE_BYTES_MAX = 16 * 1024 * 1024
"""Uncompressed records of one atomic coordinator write. Every record repeats the group id."""

COORDINATOR_STATE_BYTES_MAX = 512 * 1024 * 1024
"""The default of coordinator.max.state.bytes: about a million committed offsets."""

CONFIG_CHANGES_MAX = 500
"""Keys of one resource in one request: more than any resource has."""

PATTERN_WORK_MAX = 5_000_000
"""Size of a pattern times the length of a transactional id. One match cannot be interrupted."""

RECORD_BYTES_MAX = 2_147_483_639
"""The default of max.decompressed.message.bytes."""

DECOMPRESSED_BATCH_BYTES_MAX = 128 * 1024 * 1024
"""What one compressed batch may unpack to when it is checked."""

COLD_STREAM_FILES_MAX = 256
"""Files whose sequential readers are remembered for read-ahead, the longest unseen go first: more than one
disk serves at once to consumers that catch up, and half a KiB each."""

COLD_READ_TRIES_MAX = 4
"""How often a request whose look-up met a cold page is tried again before it may wait for the disk on the
loop: once for the index, once for the batch headers, and twice more for what was evicted or cut meanwhile."""

TIME_SEARCH_TRIES_MAX = 64
"""The same of a search by time, which may go through the indexes of many segments, some at each try."""

GROUPS_ANSWER_BYTES_MAX = RESPONSE_BYTES_MAX
"""What one request about groups is answered with, besides what each group is told once; librdkafka reads no
more. A few kilobytes could otherwise ask for all offsets or members of a large group a thousand times."""

FETCH_DAMAGE_REMEMBERED_MAX = 1024
"""Damaged places that were logged and counted once (fetch.verify.crc), the oldest forgotten first."""
