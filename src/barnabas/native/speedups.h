/* A bounds-checked cursor over untrusted bytes, and the functions of the extension. */
#pragma once
#define Py_LIMITED_API 0x030E0000
#include <Python.h>
#include <stdint.h>
#include <string.h>

/* For primitives that reduce to a few instructions where their size is a constant. */
#define INLINE __attribute__((always_inline)) static inline

INLINE uint64_t big_endian(uint64_t value) {
    return __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__ ? __builtin_bswap64(value) : value;
}

/* Input is read only through the functions below. They return false instead of passing `end`. */
typedef struct {
    const uint8_t *at, *end;
} Cursor;

static inline bool skip(Cursor *in, int64_t count) {
    if (count < 0 || count > in->end - in->at) return false;
    in->at += count;
    return true;
}

/* A signed big-endian integer of 1 to 8 bytes. */
INLINE bool read_int(Cursor *in, int bytes, int64_t *out) {
    const uint8_t *first = in->at;
    if (!skip(in, bytes)) return false;
    uint64_t value = 0;
    memcpy(&value, first, bytes);
    *out = (int64_t)big_endian(value) >> (64 - 8 * bytes);
    return true;
}

/* An unsigned varint of at most `bits` bits. */
INLINE bool read_uvarint(Cursor *in, int bits, uint64_t *out) {
    uint64_t value = 0;
    if (in->at < in->end && *in->at < 0x80) return *out = *in->at++, true;
    for (int shift = 0; shift < bits && in->at < in->end; shift += 7) {
        uint64_t byte = *in->at++;
        value |= (byte & 0x7F) << shift;
        if (byte < 0x80) {
            *out = value;
            return bits - shift >= 7 || byte >> (bits - shift) == 0;
        }
    }
    return false;
}

/* A zigzag varint of at most `bits` bits. */
INLINE bool read_varint(Cursor *in, int bits, int64_t *out) {
    uint64_t raw;
    if (!read_uvarint(in, bits, &raw)) return false;
    *out = (int64_t)(raw >> 1) ^ -(int64_t)(raw & 1);
    return true;
}

/* Appends a new reference to a list and drops it; false if it is NULL or there is no memory. */
static inline bool append_new(PyObject *list, PyObject *item) {
    bool ok = item && PyList_Append(list, item) == 0;
    Py_XDECREF(item);
    return ok;
}

/* How many blocks this thread has loaded from the disk; always 0 except on Linux. */
long blocks_read();

/* Like pread, but fails with EAGAIN instead of waiting. A fast disk can still deliver in time. Linux only. */
long read_at_once(int fd, void *into, size_t size, long long position);

/* Like pread, but fails with EAGAIN if it needed the disk. Linux only. */
long read_resident(int fd, void *into, size_t size, long long position);

/* The range of timestamp deltas, and the first record without a key or with a wrong offset delta, or -1. */
typedef struct {
    long long highest, lowest;
    Py_ssize_t keyless, misplaced;
} RecordSummary;

/* Reads up to `count` records, and returns how many were well-formed. */
Py_ssize_t summarize_records(Cursor *in, Py_ssize_t count, RecordSummary *summary);

PyObject *walk_records(PyObject *module, PyObject *args);
PyObject *find_record(PyObject *module, PyObject *args);
PyObject *may_have_key(PyObject *module, PyObject *args);
PyObject *may_start_with_zero(PyObject *module, PyObject *args);
PyObject *map_keys(PyObject *module, PyObject *args);
PyObject *move_keys(PyObject *module, PyObject *args);
PyObject *judge_records(PyObject *module, PyObject *args);
PyObject *keep_records(PyObject *module, PyObject *args);
PyObject *pass_sound_batches(PyObject *module, PyObject *args);
PyObject *pass_sound_bytes(PyObject *module, PyObject *args);
PyObject *map_plain_batches(PyObject *module, PyObject *args);
PyObject *filter_plain_batches(PyObject *module, PyObject *args);
PyObject *send_spans(PyObject *module, PyObject *args);
PyObject *read_nowait(PyObject *module, PyObject *args);
PyObject *encode_fetch_response(PyObject *module, PyObject *args);
PyObject *encode_produce_response(PyObject *module, PyObject *args);
PyObject *decode_message(PyObject *module, PyObject *args);
PyObject *encode_offset_commit(PyObject *module, PyObject *args);
PyObject *encode_records(PyObject *module, PyObject *pairs);
PyObject *pack_producers(PyObject *module, PyObject *states);
PyObject *encode_latest_offsets(PyObject *module, PyObject *args);
PyObject *decode_header(PyObject *module, PyObject *const *args, Py_ssize_t count);
PyObject *count_request(PyObject *module, PyObject *const *args, Py_ssize_t count);
PyObject *produce(PyObject *module, PyObject *args);
PyObject *append_fetched(PyObject *module, PyObject *args);
PyObject *append_built(PyObject *module, PyObject *args);
PyObject *decode_fetch(PyObject *module, PyObject *args);
PyObject *decode_fetch_topics(PyObject *module, PyObject *args);
PyObject *fetch(PyObject *module, PyObject *args);
PyObject *available_bytes(PyObject *module, PyObject *args);
PyObject *decode_committer(PyObject *module, PyObject *args);
PyObject *encode_commit(PyObject *module, PyObject *args);
PyObject *replay_commit(PyObject *module, PyObject *args);
PyObject *append_records(PyObject *module, PyObject *args);
