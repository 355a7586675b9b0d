/* What the files of the fast path share. docs/internals/fast-path.md describes the design. */
#pragma once
#include "objects.h"
#include "wire.h"

enum { MAGIC = 2, BATCH_HEADER_BYTES = 61, BATCHES_REMEMBERED = 5, FIRST_WITH_TOPIC_IDS = 13 };

/* Positions in a batch header, and its attributes. */
enum { LEADER_EPOCH_AT = 12, CRC_AT = 17, ATTRIBUTES_AT = 21, MAX_TIMESTAMP_AT = 35, PRODUCER_AT = 43 };
enum { CODEC_MASK = 0x07, LOG_APPEND_TIME = 0x08, TRANSACTIONAL = 0x10, CONTROL = 0x20 };

/* grants.c */

/* Reads a topic's id or name. Returns its TopicImage, borrowed; NULL if there is no such topic. */
PyObject *get_topic(Reader *r, PyObject *grants, int version);

/* Whether a mapping from topic names to permissions, or None for all topics, allows this one. */
bool is_permitted(PyObject *permitted, PyObject *name);

/* A new reference to the Grant of a partition; NULL if there is none. `topic_id` may be NULL_UUID. */
PyObject *grant_of(PyObject *grants, PyObject *name, PyObject *topic_id, int64_t index);

/* files.c */

/* What is added to a grant's segment: a prefix, if any, and then the body. */
typedef struct {
    PyObject *grant, *descriptor;
    int fd;
    int64_t position;
    uint8_t prefix[PRODUCER_AT];
    int64_t prefix_size;
    Cursor body;
    Py_ssize_t follows; /* how far back in the array the previous write to this segment is; 0 for none */
    bool is_followed, is_done;
} Write;

enum { JOINED_WRITES_MAX = 16 };

static inline Write *previous_write(Write *write) { return write->follows ? write - write->follows : NULL; }

/* Does all writes with one system call per segment, or takes all back and returns false. */
bool write_all(Write *writes, Py_ssize_t count);

/* Reads from a segment's open file unless that would wait for the disk. Returns whether all bytes came.
 * They are from the page cache only if `blocks_read` has not changed, which the caller must check. */
bool read_cached(PyObject *segment, int64_t position, void *into, int64_t size);

/* Ends the trust in a segment's bytes (F48). */
void note_miss(PyObject *segment);

/* append.c */

typedef struct {
    Cursor bytes;
    int64_t size, base_offset, leader_epoch, magic, crc, attributes, last_delta, base_timestamp, max_timestamp,
        producer_id, producer_epoch, base_sequence, count;
    PyObject *marker; /* the EndTransactionMarker that it holds, borrowed; NULL for records */
} Batch;

/* Reads the next batch of magic 2. False if no whole one follows. */
bool read_batch(Cursor *in, Batch *batch);
bool has_valid_crc(PyObject *grants, const Batch *batch);

/* A new BatchHead, for a batch at `position` of the grant's segment. */
PyObject *head_of(PyObject *grant, const Batch *batch, int64_t position);

/* The ProducerState of a batch's producer id. Borrowed, or NULL. */
PyObject *known_producer(PyObject *grant, const Batch *batch);

/* The same, if the batch continues its epoch and transaction. */
PyObject *producer_of(PyObject *grant, const Batch *batch);

/* Whether a batch may be written at `position` of the grant's segment without a roll. */
bool fits_segment(PyObject *grant, const Batch *batch, int64_t position);

/* Gives a write the batch, with its base offset and the grant's leader epoch in the prefix. */
void stamp_offset(const Batch *batch, Write *write);

/* After a write: `note_batch` updates the segment and the producer for each batch, and `end_notes` the log end.
 * With flush.messages, that also lets Python withhold the records. */
void begin_notes(PyObject *grant);
void note_batch(PyObject *grant, const Batch *batch);
void end_notes(PyObject *grant, const Batch *last);

/* The last step of a leader's append. After an exception in any step, it abandons the log. */
void count_traffic(PyObject *grant, const Batch *batch);

/* Takes a log offline whose state may be half updated, and keeps the exception. */
void abandon_log(PyObject *grant);

/* The monotonic time by the clock of a VerifiedBytes. */
int64_t now_ms_of(PyObject *verified);

/* lookup.c */

typedef struct {
    PyObject *segment; /* borrowed from the log */
    int64_t position, size;
    int64_t scanned_from; /* the first byte on which the result rests */
    bool is_recent;
} Found;

/* Finds the first batch that reaches `offset`. False if that takes more than memory and the page cache. */
bool find_batch(PyObject *grant, int64_t offset, Found *found);

/* fetch_request.c */

/* The fields of a FetchPartition. The references are owned; `object` is NULL until Python needs one. */
typedef struct {
    PyObject *object, *topic, *topic_id;
    int64_t partition, offset, max_bytes, current_epoch, last_epoch, log_start_offset;
} Request;

typedef struct {
    Request *items;
    Py_ssize_t count;
} Requests;

/* Reads a list of FetchPartition objects, or the encoded topics of a request. Always needs `clear_requests`. */
Decline get_requests(Requests *requests, PyObject *grants, int version, PyObject *source);
void clear_requests(Requests *requests);

/* A new list of FetchPartition objects. */
PyObject *list_requests(const Requests *requests, PyObject *grants);

/* fetch_read.c */

/* What one partition contributes to a Fetch response. The objects are owned. */
typedef struct {
    const Request *request;
    PyObject *grant, *segment, *position, *aborted;
    int64_t high_watermark, last_stable_offset, log_start_offset, start, length;
    int64_t now_ms; /* monotonic, or -1 until a partition needs it */
    bool is_recent, is_skipped;
    bool is_short_and_cut; /* the limit ends the slice within a few batches */
} Fetched;

/* Reads `fetched->request`, of which only `bytes_left` of the fetch's limit remain (F6, F7, F10-F21). */
Decline read_partition(PyObject *grants, PyObject *params, Fetched *fetched, int64_t bytes_left, bool is_first_batch);
void clear_fetched(Fetched *fetched);

/* fetch_response.c */

typedef struct {
    int version, correlation_id, session_id;
    PyObject *grants, *traffic;
} FetchResponse;

/* Returns a list of bytes and FileSlice objects. */
PyObject *encode_fetched(const FetchResponse *response, const Fetched *fetched, Py_ssize_t count);

/* Releases the slices of such a list, and keeps the exception. */
void release_slices(PyObject *parts);
