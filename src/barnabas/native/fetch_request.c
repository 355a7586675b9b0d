/* Decodes a Fetch request, v4-18. Its partitions become FetchPartition objects only if Python works with them: in a
 * session, for a follower, or while the fetch is parked. Creating them costs as much as reading an idle partition. */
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

static int64_t partition_bytes(int version) {
    return 16 + 8 * (version >= FIRST_WITH_LOG_START) + 4 * (version >= FIRST_WITH_LEADER_EPOCH) +
           5 * (version >= FIRST_FLEXIBLE);
}

static void get_partition(Request *into, Reader *r, int version) {
    into->partition = get_int(r, 4);
    into->current_epoch = get_epoch(r, version >= FIRST_WITH_LEADER_EPOCH);
    into->offset = get_int(r, 8);
    into->last_epoch = get_epoch(r, version >= FIRST_FLEXIBLE);
    into->log_start_offset = version >= FIRST_WITH_LOG_START ? get_int(r, 8) : -1;
    into->max_bytes = get_int(r, 4);
    get_no_tags(r);
}

/* `requests` has room for as many partitions as the reader's bytes can hold. */
static Decline get_topics(Requests *requests, Reader *r, PyObject *grants, int version) {
    for (int64_t topics = get_length(r, 4); topics > 0 && !r->failed; topics--) {
        PyObject *topic = get_topic(r, grants, version);
        if (!topic) return r->failed ? TEXT("request") : TEXT("partition");
        PyObject *name = SLOT(topic, name);
        PyObject *id = version >= FIRST_WITH_TOPIC_IDS ? SLOT(topic, topic_id) : SLOT(grants, null_uuid);
        for (int64_t count = get_length(r, 4); count > 0 && !r->failed; count--) {
            Request *one = &requests->items[requests->count++];
            *one = (Request){.topic = Py_XNewRef(name), .topic_id = Py_XNewRef(id)};
            get_partition(one, r, version);
        }
        get_no_tags(r);
    }
    return is_finished(r) ? NULL : TEXT("request");
}

static Request request_of(PyObject *object) {
    return (Request){
        Py_XNewRef(object), Py_XNewRef(SLOT(object, topic)), Py_XNewRef(SLOT(object, topic_id)),
        .partition = INT(object, partition), .offset = INT(object, fetch_offset), .max_bytes = INT(object, max_bytes),
        .current_epoch = INT(object, current_leader_epoch), .last_epoch = INT(object, last_fetched_epoch),
    };
}

Decline get_requests(Requests *requests, PyObject *grants, int version, PyObject *source) {
    bool is_list = PyList_Check(source);
    Py_buffer view = {0};
    if (!is_list && PyObject_GetBuffer(source, &view, PyBUF_SIMPLE) < 0) return Py_None;
    Py_ssize_t count = is_list ? PyList_Size(source) : view.len / partition_bytes(version) + 1;
    Decline decline = NULL;
    if (is_list && count > INT(grants, reads_max)) {
        decline = TEXT("size");
    } else if (!(requests->items = PyMem_Malloc(count * sizeof(Request)))) {
        decline = Py_None, PyErr_NoMemory();
    } else if (is_list) {
        for (; requests->count < count; requests->count++)
            requests->items[requests->count] = request_of(PyList_GetItem(source, requests->count));
    } else {
        Reader r = reader_of(&view, 0, version >= FIRST_FLEXIBLE);
        decline = get_topics(requests, &r, grants, version);
    }
    PyBuffer_Release(&view);
    return decline;
}

void clear_requests(Requests *requests) {
    for (Request *one = requests->items; requests->count > 0; requests->count--, one++) {
        Py_XDECREF(one->object);
        Py_XDECREF(one->topic);
        Py_XDECREF(one->topic_id);
    }
    PyMem_Free(requests->items);
}

static PyObject *object_of(const Request *request, PyObject *grants) {
    if (request->object) return Py_NewRef(request->object);
    PyObject *made = new_instance(SLOT(grants, fetch_partition));
    SET(made, topic, Py_XNewRef(request->topic));
    SET(made, topic_id, Py_XNewRef(request->topic_id));
    SET_INT(made, partition, request->partition);
    SET_INT(made, current_leader_epoch, request->current_epoch);
    SET_INT(made, fetch_offset, request->offset);
    SET_INT(made, last_fetched_epoch, request->last_epoch);
    SET_INT(made, log_start_offset, request->log_start_offset);
    SET_INT(made, max_bytes, request->max_bytes);
    return made;
}

PyObject *list_requests(const Requests *requests, PyObject *grants) {
    PyObject *list = PyList_New(requests->count);
    for (Py_ssize_t i = 0; list && i < requests->count; i++)
        PyList_SetItem(list, i, object_of(&requests->items[i], grants));
    if (PyErr_Occurred()) Py_CLEAR(list);
    return list;
}

/* Returns the number of partitions, or -1 for too many. Assumes that they have no tags; `get_topics` checks that. */
static int64_t skip_topics(Reader *r, PyObject *grants, int version) {
    int64_t partitions = 0, entries_left = INT(grants, reads_max);
    for (int64_t topics = get_length(r, 4); topics > 0 && !r->failed; topics--) {
        get_bytes(r, version >= FIRST_WITH_TOPIC_IDS ? 16 : get_length(r, 2));
        int64_t count = get_length(r, 4);
        if ((entries_left -= Py_MAX(count, 1)) < 0) return -1;
        get_bytes(r, count * partition_bytes(version));
        get_no_tags(r);
        partitions += count;
    }
    return partitions;
}

/* A new reference to the list of FetchPartition objects for encoded topics, or to a decline. */
static PyObject *decode_topics(PyObject *grants, int version, PyObject *encoded) {
    Requests requests = {0};
    Decline decline = get_requests(&requests, grants, version, encoded);
    PyObject *result = decline ? Py_NewRef(decline) : list_requests(&requests, grants);
    clear_requests(&requests);
    return result;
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
    return made;
}

/* The caller owns `rack`. */
static PyObject *get_request(Reader *r, PyObject *grants, int version, int64_t broker_max_bytes, PyObject **rack) {
    Limits limits = {.replica_id = version < FIRST_WITH_REPLICA_STATE ? get_int(r, 4) : -1, .replica_epoch = -1};
    limits.max_wait_ms = get_int(r, 4);
    limits.min_bytes = get_int(r, 4);
    limits.max_bytes = get_int(r, 4);
    limits.isolation_level = get_int(r, 1);
    int session_id = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : 0;
    int session_epoch = version >= FIRST_WITH_SESSIONS ? (int)get_int(r, 4) : -1;
    const uint8_t *topics = r->in.at;
    int64_t partitions = skip_topics(r, grants, version), topics_bytes = r->in.at - topics;
    if (partitions < 0) return Py_NewRef(TEXT("size"));
    if (version >= FIRST_WITH_SESSIONS && get_length(r, 4) > 0) return Py_NewRef(TEXT("session"));
    if (version >= FIRST_WITH_RACK) store(rack, get_text(r));
    get_replica_state(r, version, &limits);
    if (!is_finished(r) || limits.replica_id < -1 || limits.isolation_level < 0 || limits.isolation_level > 1)
        return Py_NewRef(TEXT("request"));
    PyObject *requests = PyBytes_FromStringAndSize((const char *)topics, topics_bytes);
    if (requests && (partitions == 0 || session_id != 0 || session_epoch != -1 || limits.replica_id >= 0))
        store(&requests, decode_topics(grants, version, requests));
    if (PyErr_Occurred() || PyUnicode_Check(requests)) return requests;
    PyObject *params = make_params(grants, version, &limits, broker_max_bytes);
    PyObject *decoded = new_instance(SLOT(grants, decoded_fetch));
    SET(decoded, requests, requests);
    SET(decoded, params, params);
    SET_INT(decoded, session_id, session_id);
    SET_INT(decoded, session_epoch, session_epoch);
    SET(decoded, rack_id, Py_NewRef(*rack ? *rack : Py_None));
    return decoded;
}

PyObject *decode_fetch(PyObject *, PyObject *args) {
    PyObject *grants;
    Py_buffer frame;
    Py_ssize_t offset;
    int version;
    long long broker_max_bytes;
    if (!PyArg_ParseTuple(args, "Oy*niL", &grants, &frame, &offset, &version, &broker_max_bytes)) return NULL;
    Reader r = reader_of(&frame, offset, version >= FIRST_FLEXIBLE);
    PyObject *rack = NULL, *result = get_request(&r, grants, version, broker_max_bytes, &rack);
    Py_XDECREF(rack);
    PyBuffer_Release(&frame);
    if (PyErr_Occurred()) Py_CLEAR(result);
    return result;
}

PyObject *decode_fetch_topics(PyObject *, PyObject *args) {
    PyObject *grants, *encoded;
    int version;
    if (!PyArg_ParseTuple(args, "OiS", &grants, &version, &encoded)) return NULL;
    PyObject *result = decode_topics(grants, version, encoded);
    if (PyErr_Occurred()) Py_CLEAR(result);
    return result;
}
