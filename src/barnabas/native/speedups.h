/* A bounds-checked cursor over untrusted bytes, and the functions of the extension. */
#pragma once
#define Py_LIMITED_API 0x030B0000
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h>
#include <stdint.h>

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
static inline bool read_int(Cursor *in, int bytes, int64_t *out) {
    const uint8_t *first = in->at;
    if (!skip(in, bytes)) return false;
    uint64_t value = *first & 0x80 ? UINT64_MAX : 0;
    for (int i = 0; i < bytes; i++) value = value << 8 | first[i];
    *out = (int64_t)value;
    return true;
}

/* An unsigned varint of at most `bits` bits. */
static inline bool read_uvarint(Cursor *in, int bits, uint64_t *out) {
    uint64_t value = 0;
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
static inline bool read_varint(Cursor *in, int bits, int64_t *out) {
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

/* Not every C library declares RWF_NOWAIT. */
enum { READ_NOWAIT = 8 };

/* The range of timestamp deltas, and the first record without a key or with a wrong offset delta, or -1. */
typedef struct {
    long long highest, lowest;
    Py_ssize_t keyless, misplaced;
} RecordSummary;

/* Reads up to `count` records, and returns how many were well-formed. */
Py_ssize_t summarize_records(Cursor *in, Py_ssize_t count, RecordSummary *summary);

PyObject *walk_records(PyObject *module, PyObject *args);
PyObject *locate_records(PyObject *module, PyObject *args);
PyObject *send_spans(PyObject *module, PyObject *args);
PyObject *encode_fetch_response(PyObject *module, PyObject *args);
PyObject *encode_produce_response(PyObject *module, PyObject *args);
PyObject *decode_message(PyObject *module, PyObject *args);
PyObject *encode_offset_commit(PyObject *module, PyObject *args);
PyObject *encode_records(PyObject *module, PyObject *pairs);
PyObject *produce(PyObject *module, PyObject *args);
PyObject *append_fetched(PyObject *module, PyObject *args);
PyObject *decode_fetch(PyObject *module, PyObject *args);
PyObject *fetch(PyObject *module, PyObject *args);
PyObject *available_bytes(PyObject *module, PyObject *args);
