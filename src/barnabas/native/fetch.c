/* One read of all partitions of a fetch under its byte limit, and the response if it need not wait. The references
 * are FetchReader.read in fetch/reader.py and FetchSession.select_changed in fetch/session.py. */
#include "fast_path.h"

typedef struct {
    FetchResponse response;
    PyObject *params, *permitted, *pay;
    Requests requests;
    Fetched *fetched;
    Py_ssize_t count;
    int64_t records_bytes;
} Fetch;

static Decline read_all(Fetch *f) {
    PyObject *grants = f->response.grants, *permitted_topic = NULL;
    int64_t bytes_left = INT(f->params, max_bytes);
    ADD(grants, visit, 1);
    for (Py_ssize_t i = 0; i < f->count; i++) {
        Fetched *one = &f->fetched[i];
        one->request = &f->requests.items[i];
        one->now_ms = i ? one[-1].now_ms : -1;
        PyObject *topic = one->request->topic;
        if (topic != permitted_topic && !is_permitted(f->permitted, topic)) return TEXT("acl");
        permitted_topic = topic;
        Decline decline = read_partition(grants, f->params, one, bytes_left, f->records_bytes == 0);
        if (decline) return decline;
        if (one->length == 0) continue;
        f->records_bytes += one->length;
        bytes_left = Py_MAX(bytes_left - one->length, 0);
    }
    return NULL;
}

/* A session's response leaves out the partitions that are as the client knows them (F37). */
static bool is_unchanged(const Fetched *one) {
    return one->length == 0 && INT(one->request->object, sent_high_watermark) == one->high_watermark &&
           INT(one->request->object, sent_log_start_offset) == one->log_start_offset;
}

static void count_read(const Fetch *f, bool is_sent) {
    bool is_consumer = !IS_TRUE(f->params, is_from_follower);
    for (const Fetched *one = f->fetched; one < f->fetched + f->count; one++) {
        PyObject *traffic = SLOT(SLOT(one->grant, partition), traffic);
        ADD(traffic, fetches, 1);
        if (is_sent && is_consumer && one->length) ADD(traffic, bytes_out, one->length);
        if (is_sent && f->response.session_id && !one->is_skipped) {
            SET_INT(one->request->object, sent_high_watermark, one->high_watermark);
            SET_INT(one->request->object, sent_log_start_offset, one->log_start_offset);
        }
    }
}

/* Sets what Python needs to park the fetch or to update a session or a follower. */
static void describe(const Fetch *f, PyObject *read) {
    bool is_read_committed = SLOT(f->params, isolation) == SLOT(f->response.grants, read_committed);
    SET(read, requests, list_requests(&f->requests, f->response.grants));
    SET(read, partitions, PyTuple_New(f->count));
    SET(read, positions, PyTuple_New(f->count));
    SET(read, with_records, PyList_New(0));
    SET(read, at_end, PyList_New(0));
    if (PyErr_Occurred()) return;
    for (Py_ssize_t i = 0; i < f->count; i++) {
        const Fetched *one = &f->fetched[i];
        PyTuple_SetItem(SLOT(read, partitions), i, Py_XNewRef(SLOT(one->grant, partition)));
        PyTuple_SetItem(SLOT(read, positions), i, Py_NewRef(one->position));
        int64_t end = is_read_committed ? one->last_stable_offset : one->high_watermark;
        if (!f->response.session_id) continue;
        if (one->length) PyList_Append(SLOT(read, with_records), one->request->object);
        else if (one->request->offset == end) append_new(SLOT(read, at_end), PyLong_FromSsize_t(i));
    }
}

/* The reference is FetchHistory.note_outcome in fetch/history.py. */
static PyObject *pack_offsets(const Fetch *f) {
    int64_t pair[2];
    PyObject *packed = PyBytes_FromStringAndSize(NULL, f->count * (Py_ssize_t)sizeof pair);
    char *at = packed ? PyBytes_AsString(packed) : NULL;
    for (const Fetched *one = f->fetched; at && one < f->fetched + f->count; one++, at += sizeof pair) {
        pair[0] = one->request->offset;
        pair[1] = one->length ? one->high_watermark : -1;
        memcpy(at, pair, sizeof pair);
    }
    return packed;
}

static PyObject *serve(Fetch *f, PyObject *requests, bool may_wait) {
    Decline decline = get_requests(&f->requests, f->response.grants, f->response.version, requests);
    if (!decline && !PyErr_Occurred()) {
        if (!(f->fetched = PyMem_Calloc(f->requests.count, sizeof(Fetched)))) return PyErr_NoMemory();
        f->count = f->requests.count;
        decline = read_all(f);
    }
    if (decline || PyErr_Occurred()) return PyErr_Occurred() ? NULL : Py_NewRef(decline);
    bool waits = may_wait && f->records_bytes < INT(f->params, min_bytes);
    for (Py_ssize_t i = 0; !waits && f->pay != Py_None && i < f->count; i++)
        if (f->fetched[i].is_short_and_cut || (f->fetched[i].length && f->records_bytes >= INT(f->params, max_bytes)))
            return Py_NewRef(TEXT("quota")); /* Python trims it */
    if (!waits && f->pay != Py_None && !drop_is(call_with(f->pay, PyLong_FromLongLong(f->records_bytes)), Py_True))
        return PyErr_Occurred() ? NULL : Py_NewRef(TEXT("quota"));
    for (Py_ssize_t i = 0; f->response.session_id && i < f->count; i++)
        f->fetched[i].is_skipped = is_unchanged(&f->fetched[i]);
    PyObject *read = new_instance(SLOT(f->response.grants, read));
    if (waits || f->response.session_id || IS_TRUE(f->params, is_from_follower)) describe(f, read);
    SET_INT(read, records_bytes, f->records_bytes);
    if (!waits && !PyErr_Occurred()) SET(read, offsets, pack_offsets(f));
    bool responds = !waits && !PyErr_Occurred();
    PyObject *parts = responds ? encode_fetched(&f->response, f->fetched, f->count) : Py_NewRef(Py_None);
    SET(read, parts, Py_XNewRef(parts));
    if (!PyErr_Occurred()) count_read(f, !waits);
    if (PyErr_Occurred()) Py_CLEAR(read);
    if (!read && parts && parts != Py_None) release_slices(parts);
    Py_XDECREF(parts);
    return read;
}

PyObject *fetch(PyObject *, PyObject *args) {
    Fetch f = {0};
    FetchResponse *response = &f.response;
    PyObject *requests;
    int may_wait;
    if (!PyArg_ParseTuple(args, "OOOpOOiiiO", &response->grants, &f.params, &requests, &may_wait, &f.permitted, &f.pay,
                          &response->version, &response->correlation_id, &response->session_id, &response->traffic))
        return NULL;
    PyObject *result = serve(&f, requests, may_wait);
    while (f.count > 0) clear_fetched(&f.fetched[--f.count]);
    PyMem_Free(f.fetched);
    clear_requests(&f.requests);
    return result;
}
