/* Encodes the partitions that fetch.c has read, v4-18. Small slices from the end of a log are copied into the
 * response; the others stay FileSlice objects, which net/output.py sends from the file or reads when they are cold. */
#include "fast_path.h"

enum { FIRST_WITH_LOG_START = 5, FIRST_WITH_SESSIONS = 7, FIRST_WITH_PREFERRED_REPLICA = 11, FIRST_FLEXIBLE = 12 };

typedef struct {
    const FetchResponse *response;
    Writer out;
    PyObject *parts;
    int64_t copy_below, copy_bytes_left, copied_bytes, copies;
    long blocks; /* `blocks_read` before the first copy */
} Encoder;

static bool is_small(const Encoder *e, const Fetched *f) {
    return f->is_recent && f->length > 0 && f->length < e->copy_below;
}

static bool copy_records(Encoder *e, const Fetched *f) {
    if (!is_small(e, f) || f->length > e->copy_bytes_left) return false;
    char *room = extend(&e->out, f->length);
    if (!room) return false;
    if (!e->copies) e->blocks = blocks_read();
    if (!read_cached(f->segment, f->start, room, f->length)) {
        e->out.size -= f->length;
        return false;
    }
    e->copy_bytes_left -= f->length;
    e->copied_bytes += f->length;
    e->copies++;
    return true;
}

static void put_records(Encoder *e, const Fetched *f) {
    put_length(&e->out, 4, f->length);
    if (f->length == 0 || copy_records(e, f) || !append_new(e->parts, take_bytes(&e->out))) return;
    PyObject *slice = CALL(f->grant, "slice", "OLL", f->segment, (long long)f->start, (long long)f->length);
    e->out.failed |= !append_new(e->parts, slice);
}

static void put_aborted(Writer *w, PyObject *aborted) {
    Py_ssize_t count = aborted ? PySequence_Size(aborted) : -1;
    put_length(w, 4, count);
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *transaction = PySequence_GetItem(aborted, i);
        put_int(w, 8, field_of(transaction, 0)); /* producer id */
        put_int(w, 8, field_of(transaction, 1)); /* first offset */
        put_no_tags(w);
        Py_XDECREF(transaction);
    }
}

static void put_partition(Encoder *e, const Fetched *f) {
    Writer *w = &e->out;
    put_int(w, 4, f->request->partition);
    put_int(w, 2, 0); /* no error */
    put_int(w, 8, f->high_watermark);
    put_int(w, 8, f->last_stable_offset);
    if (e->response->version >= FIRST_WITH_LOG_START) put_int(w, 8, f->log_start_offset);
    put_aborted(w, f->aborted);
    if (e->response->version >= FIRST_WITH_PREFERRED_REPLICA) put_int(w, 4, -1);
    put_records(e, f);
    put_no_tags(w);
}

/* Returns the end of the consecutive partitions of one topic that begin at `first`, and counts those to be sent. */
static const Fetched *topic_end(const Fetched *first, const Fetched *end, int64_t *count) {
    PyObject *name = first->request->topic;
    for (*count = 0; first < end; first++) {
        if (first->is_skipped) continue;
        PyObject *other = first->request->topic;
        if (other != name && !(name && other && PyObject_RichCompareBool(name, other, Py_EQ) == 1)) break;
        ++*count;
    }
    return first;
}

static void put_topics(Encoder *e, const Fetched *first, const Fetched *end) {
    while (first < end && first->is_skipped) first++;
    int64_t topics = 0, count;
    for (const Fetched *f = first; f < end; f = topic_end(f, end, &count)) topics++;
    put_length(&e->out, 4, topics);
    for (const Fetched *f = first; f < end;) {
        const Fetched *next = topic_end(f, end, &count);
        bool by_id = e->response->version >= FIRST_WITH_TOPIC_IDS;
        put_topic(&e->out, by_id ? f->request->topic_id : f->request->topic);
        put_length(&e->out, 4, count);
        for (; f < next; f++)
            if (!f->is_skipped) put_partition(e, f);
        put_no_tags(&e->out);
    }
}

static void count_copies(const Encoder *e) {
    PyObject *cold_reads = SLOT(e->response->grants, cold_reads);
    ADD(SLOT(e->response->traffic, output), staged_bytes, e->copied_bytes);
    if (cold_reads != Py_None) ADD(cold_reads, hits, e->copies);
}

void release_slices(PyObject *parts) {
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    for (Py_ssize_t i = 1; i < PyList_Size(parts); i += 2) Py_XDECREF(CALL(PyList_GetItem(parts, i), "release", NULL));
    PyErr_Restore(type, value, traceback);
}

/* Counting blocks costs as much as a small read, so it is done once for all copies. If a block was loaded, any of
 * them may be from the disk. The response is then encoded again with slices, which are verified before sending. */
static PyObject *encode(const FetchResponse *response, const Fetched *fetched, Py_ssize_t count, bool may_copy) {
    Encoder e = {.response = response, .out.compact = response->version >= FIRST_FLEXIBLE, .parts = PyList_New(0)};
    if (!e.parts) return NULL;
    if (may_copy && response->traffic != Py_None) e.copy_below = INT(response->traffic, zero_copy_min_bytes);
    e.copy_bytes_left = INT(response->grants, copy_bytes_max);
    put_int(&e.out, 4, response->correlation_id);
    put_no_tags(&e.out);
    put_int(&e.out, 4, 0); /* no throttle time */
    if (response->version >= FIRST_WITH_SESSIONS) {
        put_int(&e.out, 2, 0); /* no error */
        put_int(&e.out, 4, response->session_id);
    }
    put_topics(&e, fetched, fetched + count);
    put_no_tags(&e.out);
    append_new(e.parts, take_bytes(&e.out));
    PyMem_Free(e.out.bytes);
    bool has_loaded = e.copies && blocks_read() != e.blocks;
    if (e.copies && !has_loaded) count_copies(&e);
    for (const Fetched *f = fetched; has_loaded && f < fetched + count; f++)
        if (is_small(&e, f)) note_miss(f->segment);
    if (!has_loaded && !PyErr_Occurred()) return e.parts;
    release_slices(e.parts);
    Py_DECREF(e.parts);
    return PyErr_Occurred() ? NULL : encode(response, fetched, count, false);
}

PyObject *encode_fetched(const FetchResponse *response, const Fetched *fetched, Py_ssize_t count) {
    return encode(response, fetched, count, true);
}
