/* Decodes a Fetch request, v4-18, straight into the FetchPartition objects that a read takes. */
#include "fast_path.h"

enum {
    FIRST_WITH_LOG_START = 5, FIRST_WITH_SESSIONS = 7, FIRST_WITH_LEADER_EPOCH = 9, FIRST_WITH_RACK = 11,
    FIRST_FLEXIBLE = 12, FIRST_WITH_REPLICA_STATE = 15, REPLICA_STATE_TAG = 1, REPLICA_STATE_BYTES = 13,
};

static int64_t get_epoch(Reader *r, bool is_present) {
    int64_t epoch = is_present ? get_int(r, 4) : -1;
    return epoch < 0 ? -1 : epoch;
}

static PyObject *get_partition(Reader *r, PyObject *grants, int version, PyObject *topic) {
    PyObject *type = SLOT(grants, fetch_partition);
    PyObject *made = type && PyType_Check(type) ? PyType_GenericAlloc((PyTypeObject *)type, 0) : NULL;
    SET(made, topic, Py_XNewRef(SLOT(topic, name)));
    SET(made, topic_id, Py_XNewRef(version >= FIRST_WITH_TOPIC_IDS ? SLOT(topic, topic_id) : SLOT(grants, null_uuid)));
    SET_INT(made, partition, get_int(r, 4));
    SET_INT(made, current_leader_epoch, get_epoch(r, version >= FIRST_WITH_LEADER_EPOCH));
    SET_INT(made, fetch_offset, get_int(r, 8));
    SET_INT(made, last_fetched_epoch, get_epoch(r, version >= FIRST_FLEXIBLE));
    SET_INT(made, log_start_offset, version >= FIRST_WITH_LOG_START ? get_int(r, 8) : -1);
    SET_INT(made, max_bytes, get_int(r, 4));
    get_no_tags(r);
    return made;
}

static Decline get_topics(Reader *r, PyObject *grants, int version, PyObject *requests) {
    int64_t entries_left = INT(grants, reads_max);
    for (int64_t topics = get_length(r, 4); topics > 0 && !r->failed; topics--) {
        PyObject *topic = get_topic(r, grants, version);
        int64_t count = get_length(r, 4);
        if (!topic) return r->failed ? TEXT("request") : TEXT("partition");
        if ((entries_left -= Py_MAX(count, 1)) < 0) return TEXT("size");
        while (count-- && !r->failed) r->failed |= !append_new(requests, get_partition(r, grants, version, topic));
        get_no_tags(r);
    }
    return NULL;
}

/* The request's tagged fields, of which only the state of a follower is expected. */
static void get_replica_state(Reader *r, int version, long long *replica_id, long long *replica_epoch) {
    int64_t count = r->compact ? get_uvarint(r) : 0;
    if (count == 0) return;
    r->failed |= count > 1 || version < FIRST_WITH_REPLICA_STATE || get_uvarint(r) != REPLICA_STATE_TAG ||
                 get_uvarint(r) != REPLICA_STATE_BYTES;
    *replica_id = get_int(r, 4);
    *replica_epoch = get_int(r, 8);
    get_no_tags(r);
}

static PyObject *get_request(Reader *r, PyObject *grants, int version, PyObject *requests) {
    long long replica_id = version < FIRST_WITH_REPLICA_STATE ? get_int(r, 4) : -1, replica_epoch = -1;
    int max_wait_ms = (int)get_int(r, 4);
    int min_bytes = (int)get_int(r, 4);
    int max_bytes = (int)get_int(r, 4);
    int isolation_level = (int)get_int(r, 1);
    int session_id = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : 0;
    int session_epoch = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : -1;
    Decline decline = get_topics(r, grants, version, requests);
    if (decline) return Py_NewRef(decline);
    if (version >= FIRST_WITH_SESSIONS && get_length(r, 4) > 0) return Py_NewRef(TEXT("session"));
    PyObject *rack = version >= FIRST_WITH_RACK ? get_text(r) : NULL;
    PyObject *has_rack = rack && PyUnicode_GetLength(rack) > 0 ? Py_True : Py_False;
    Py_XDECREF(rack);
    get_replica_state(r, version, &replica_id, &replica_epoch);
    if (!is_finished(r) || replica_id < -1 || isolation_level < 0 || isolation_level > 1)
        return Py_NewRef(TEXT("request"));
    return Py_BuildValue("OLLiiiiiiO", requests, replica_id, replica_epoch, max_wait_ms, min_bytes, max_bytes,
                         isolation_level, session_id, session_epoch, has_rack);
}

PyObject *decode_fetch(PyObject *Py_UNUSED(module), PyObject *args) {
    PyObject *grants;
    Py_buffer frame;
    Py_ssize_t offset;
    int version;
    if (!PyArg_ParseTuple(args, "Oy*ni", &grants, &frame, &offset, &version)) return NULL;
    Reader r = reader_of(&frame, offset, version >= FIRST_FLEXIBLE);
    PyObject *requests = PyList_New(0), *result = requests ? get_request(&r, grants, version, requests) : NULL;
    Py_XDECREF(requests);
    PyBuffer_Release(&frame);
    if (PyErr_Occurred()) Py_CLEAR(result);
    return result;
}
