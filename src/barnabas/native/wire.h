/* The primitive types of the Kafka protocol. After a failure, readers return 0 and writers do nothing, so callers
 * check `failed` once. */
#pragma once
#include "speedups.h"

typedef struct {
    Cursor in;
    bool compact, failed;
} Reader;

static inline Reader reader_of(const Py_buffer *frame, Py_ssize_t offset, bool compact) {
    Reader r = {{frame->buf, (const uint8_t *)frame->buf + frame->len}, compact, false};
    r.failed = !skip(&r.in, offset);
    return r;
}

INLINE int64_t get_int(Reader *r, int size) {
    int64_t value = 0;
    r->failed = r->failed || !read_int(&r->in, size, &value);
    return value;
}

static inline int64_t get_uvarint(Reader *r) {
    uint64_t value = 0;
    r->failed = r->failed || !read_uvarint(&r->in, 31, &value);
    return r->failed ? 0 : (int64_t)value;
}

/* A length or a count; -1 is null. */
static inline int64_t get_nullable_length(Reader *r, int size) {
    return r->compact ? get_uvarint(r) - 1 : get_int(r, size);
}

static inline int64_t get_length(Reader *r, int size) {
    int64_t length = get_nullable_length(r, size);
    r->failed |= length < 0 || (size == 2 && length > INT16_MAX);
    return r->failed ? 0 : length;
}

static inline Cursor get_bytes(Reader *r, int64_t size) {
    const uint8_t *start = r->in.at;
    r->failed = r->failed || !skip(&r->in, size);
    return (Cursor){start, r->in.at};
}

INLINE void get_no_tags(Reader *r) { r->failed |= r->compact && get_int(r, 1) != 0; }

static inline bool is_finished(const Reader *r) { return !r->failed && r->in.at == r->in.end; }

/* A new reference to a string; NULL without an exception if it is truncated or not UTF-8. */
static inline PyObject *get_text(Reader *r) {
    Cursor raw = get_bytes(r, get_length(r, 2));
    if (r->failed || PyErr_Occurred()) return NULL;
    PyObject *text = PyUnicode_DecodeUTF8((const char *)raw.at, raw.end - raw.at, NULL);
    if (!text && PyErr_ExceptionMatches(PyExc_UnicodeDecodeError)) PyErr_Clear();
    r->failed = !text;
    return text;
}

typedef struct {
    char *bytes;
    Py_ssize_t size, capacity;
    bool compact, failed;
} Writer;

static inline void grow(Writer *w, Py_ssize_t size) {
    Py_ssize_t capacity = 2 * (w->size + size) + 256;
    char *grown = PyMem_Realloc(w->bytes, capacity);
    if (grown) w->bytes = grown, w->capacity = capacity;
    else w->failed = true, PyErr_NoMemory();
}

/* Returns room for `size` more bytes, or NULL. */
INLINE char *extend(Writer *w, Py_ssize_t size) {
    if (size >= w->capacity - w->size && !w->failed) grow(w, size);
    if (w->failed) return NULL;
    w->size += size;
    return w->bytes + w->size - size;
}

static inline void put(Writer *w, const void *bytes, Py_ssize_t size) {
    char *room = extend(w, size);
    if (room) memcpy(room, bytes, size);
}

INLINE void write_int(void *room, int size, uint64_t value) {
    value = big_endian(value << (64 - 8 * size));
    memcpy(room, &value, size);
}

INLINE void put_int(Writer *w, int size, uint64_t value) {
    char *room = extend(w, size);
    if (room) write_int(room, size, value);
}

static inline void put_uvarint(Writer *w, uint64_t value) {
    for (; value > 0x7F; value >>= 7) put_int(w, 1, value | 0x80);
    put_int(w, 1, value);
}

static inline void put_length(Writer *w, int size, int64_t length) {
    if (w->compact) put_uvarint(w, (uint64_t)length + 1);
    else put_int(w, size, length);
}

INLINE void put_no_tags(Writer *w) {
    if (w->compact) put_int(w, 1, 0);
}

/* A topic's id (bytes) or name (str). */
static inline void put_topic(Writer *w, PyObject *topic) {
    w->failed |= !topic;
    if (w->failed) return;
    if (PyBytes_Check(topic)) {
        put(w, PyBytes_AsString(topic), PyBytes_Size(topic));
        return;
    }
    Py_ssize_t size = 0;
    const char *name = PyUnicode_AsUTF8AndSize(topic, &size);
    w->failed = !name;
    put_length(w, 2, size);
    put(w, name, size);
}

/* Returns what was written since the last call. */
static inline PyObject *take_bytes(Writer *w) {
    PyObject *bytes = w->failed ? NULL : PyBytes_FromStringAndSize(w->bytes, w->size);
    w->failed = !bytes;
    w->size = 0;
    return bytes;
}
