/* Decodes a Fetch request, v4-18, straight into the FetchParams and FetchPartition objects that a read takes. */
#include "fast_path.h"

enum {
    FIRST_WITH_LOG_START = 5, FIRST_WITH_SESSIONS = 7, FIRST_WITH_LEADER_EPOCH = 9, FIRST_WITH_RACK = 11,
    FIRST_FLEXIBLE = 12, FIRST_WITH_REPLICA_STATE = 15, REPLICA_STATE_TAG = 1, REPLICA_STATE_BYTES = 13,
};

typedef struct {
    int64_t replica_id, replica_epoch, max_wait_ms, min_bytes, max_bytes, isolation_level;
} Limits;

static int64_t get_epoch(Reader *r, bool is_present) {
    int64_t epoch = is_present ? get_int(r, 4) : -1;
    return epoch < 0 ? -1 : epoch;
}

/* An instance whose slots are all unset. */
static PyObject *new_instance(PyObject *type) {
    return type && PyType_Check(type) ? PyType_GenericAlloc((PyTypeObject *)type, 0) : NULL;
}

static PyObject *get_partition(Reader *r, PyObject *grants, int version, PyObject *topic) {
    PyObject *made = new_instance(SLOT(grants, fetch_partition));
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
static void get_replica_state(Reader *r, int version, Limits *limits) {
    int64_t count = r->compact ? get_uvarint(r) : 0;
    if (count == 0) return;
    r->failed |= count > 1 || version < FIRST_WITH_REPLICA_STATE || get_uvarint(r) != REPLICA_STATE_TAG ||
                 get_uvarint(r) != REPLICA_STATE_BYTES;
    limits->replica_id = get_int(r, 4);
    limits->replica_epoch = get_int(r, 8);
    get_no_tags(r);
}

/* The references are FetchParams, bounded_limits and fetch_isolation in replica/fetch.py. */
static PyObject *make_params(PyObject *grants, int version, const Limits *limits, int64_t broker_max_bytes) {
    bool is_follower = limits->replica_id >= 0, has_client = version >= FIRST_WITH_RACK;
    int64_t max_bytes = Py_MIN(limits->max_bytes, broker_max_bytes);
    PyObject *isolation = limits->isolation_level ? SLOT(grants, read_committed) : SLOT(grants, read_uncommitted);
    PyObject *made = new_instance(SLOT(grants, fetch_params));
    SET_INT(made, max_wait_ms, limits->max_wait_ms);
    SET_INT(made, min_bytes, Py_MIN(limits->min_bytes, max_bytes));
    SET_INT(made, max_bytes, max_bytes);
    SET(made, isolation, Py_XNewRef(is_follower ? SLOT(grants, read_to_end) : isolation));
    SET_INT(made, replica_id, limits->replica_id);
    SET_INT(made, replica_epoch, limits->replica_epoch);
    SET(made, client_metadata, Py_XNewRef(has_client ? SLOT(grants, client_without_rack) : Py_None));
    SET(made, is_from_follower, PyBool_FromLong(is_follower));
    SET(made, fetch_only_leader, PyBool_FromLong(is_follower || !has_client));
    SET_INT(made, cold_tries, 0);
    SET(made, checked, Py_NewRef(Py_None));
    SET(made, when_parked, Py_NewRef(Py_None));
    SET(made, may_wait, Py_NewRef(Py_True));
    return made;
}

static PyObject *get_request(Reader *r, PyObject *grants, int version, int64_t broker_max_bytes, PyObject *requests) {
    Limits limits = {.replica_id = version < FIRST_WITH_REPLICA_STATE ? get_int(r, 4) : -1, .replica_epoch = -1};
    limits.max_wait_ms = get_int(r, 4);
    limits.min_bytes = get_int(r, 4);
    limits.max_bytes = get_int(r, 4);
    limits.isolation_level = get_int(r, 1);
    int session_id = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : 0;
    int session_epoch = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : -1;
    Decline decline = get_topics(r, grants, version, requests);
    if (decline) return Py_NewRef(decline);
    if (version >= FIRST_WITH_SESSIONS && get_length(r, 4) > 0) return Py_NewRef(TEXT("session"));
    PyObject *rack = version >= FIRST_WITH_RACK ? get_text(r) : NULL;
    PyObject *has_rack = rack && PyUnicode_GetLength(rack) > 0 ? Py_True : Py_False;
    Py_XDECREF(rack);
    get_replica_state(r, version, &limits);
    if (!is_finished(r) || limits.replica_id < -1 || limits.isolation_level < 0 || limits.isolation_level > 1)
        return Py_NewRef(TEXT("request"));
    PyObject *params = make_params(grants, version, &limits, broker_max_bytes);
    return Py_BuildValue("ONiiO", requests, params, session_id, session_epoch, has_rack);
}

PyObject *decode_fetch(PyObject *Py_UNUSED(module), PyObject *args) {
    PyObject *grants;
    Py_buffer frame;
    Py_ssize_t offset;
    int version;
    long long broker_max_bytes;
    if (!PyArg_ParseTuple(args, "Oy*niL", &grants, &frame, &offset, &version, &broker_max_bytes)) return NULL;
    Reader r = reader_of(&frame, offset, version >= FIRST_FLEXIBLE);
    PyObject *requests = PyList_New(0);
    PyObject *result = requests ? get_request(&r, grants, version, broker_max_bytes, requests) : NULL;
    Py_XDECREF(requests);
    PyBuffer_Release(&frame);
    if (PyErr_Occurred()) Py_CLEAR(result);
    return result;
}
