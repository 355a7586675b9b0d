/* OffsetCommit requests, v2-10, that only move existing offsets: from the request to the records and the response,
 * and from those records to the stored offsets. The references are in coordinator/offsets/. */
#include "commits.h"

enum {
    FIRST_WITH_THROTTLE = 3, LAST_WITH_RETENTION = 4, FIRST_WITH_LEADER_EPOCH = 6, FIRST_WITH_INSTANCE_ID = 7,
    FIRST_FLEXIBLE = 8, FIRST_BY_ID = 10,
};

/* Each key repeats the group id, so the records can be far larger than the request. */
enum { RECORDS_BYTES_MAX = 256 * 1024 };

typedef struct {
    PyObject *grants, *group_id, *topics, *readable;
    PyObject *offsets, *encoded; /* for each partition, its CommittedOffset and its (key, value) */
    PyObject *names;             /* of the request's topics */
    int version;
    long long now_ms;
    Py_ssize_t size_bytes, longest_metadata;
    Py_ssize_t key_prefix_size; /* the part of `key` that a topic's partitions share */
    Reader in;
    Writer out, key, value;
} Commit;

/* A new reference to a string or None; NULL as for get_text. */
static PyObject *get_nullable_text(Reader *r) {
    Reader start = *r;
    int64_t size = get_nullable_length(r, 2);
    if (!r->failed && (size == -1 || size == 0)) return Py_NewRef(size ? Py_None : TEXT(""));
    *r = start;
    return get_text(r);
}

PyObject *decode_committer(PyObject *, PyObject *args) {
    Py_buffer frame;
    Py_ssize_t offset;
    int version;
    if (!PyArg_ParseTuple(args, "y*ni", &frame, &offset, &version)) return NULL;
    Reader r = reader_of(&frame, offset, version >= FIRST_FLEXIBLE);
    PyObject *group_id = get_text(&r);
    int epoch = (int)get_int(&r, 4);
    PyObject *member_id = get_text(&r);
    PyObject *instance_id = version >= FIRST_WITH_INSTANCE_ID ? get_nullable_text(&r) : Py_NewRef(Py_None);
    bool has_retention = version <= LAST_WITH_RETENTION && get_int(&r, 8) != -1;
    offset = r.in.at - (const uint8_t *)frame.buf;
    PyObject *result = NULL;
    if (!PyErr_Occurred())
        result = r.failed || has_retention ? Py_NewRef(Py_None)
                                           : Py_BuildValue("OOOin", group_id, member_id, instance_id, epoch, offset);
    Py_XDECREF(group_id);
    Py_XDECREF(member_id);
    Py_XDECREF(instance_id);
    PyBuffer_Release(&frame);
    return result;
}

static Py_ssize_t utf8_size(PyObject *text) {
    Py_ssize_t size = 0;
    return text && (text == Py_None || PyUnicode_AsUTF8AndSize(text, &size)) ? size : -1;
}

/* Whether the new record has the size of the stored one, so that the coordinator's memory estimate stays. */
static bool has_same_size(PyObject *stored, PyObject *topic_id, Py_ssize_t metadata_size) {
    PyObject *stored_id = SLOT(stored, topic_id);
    return stored_id && PyObject_RichCompareBool(stored_id, topic_id, Py_EQ) == 1 &&
           INT(stored, expire_timestamp_ms) == -1 && utf8_size(SLOT(stored, metadata)) == metadata_size;
}

/* Adds the pair of what the two writers hold. */
static void add_record(Commit *c, PyObject *stored) {
    c->size_bytes += c->key.size + c->value.size;
    PyObject *key = take_bytes(&c->key), *value = key ? take_bytes(&c->value) : NULL;
    if (value && append_new(c->encoded, PyTuple_Pack(2, key, value))) PyList_Append(c->offsets, stored);
    Py_XDECREF(key);
    Py_XDECREF(value);
}

static Decline check_partition(Commit *c, PyObject *topic, PyObject *partitions) {
    int64_t index = get_int(&c->in, 4), offset = get_int(&c->in, 8);
    int64_t leader_epoch = c->version >= FIRST_WITH_LEADER_EPOCH ? get_int(&c->in, 4) : -1;
    PyObject *text = get_nullable_text(&c->in), *topic_id = SLOT(topic, topic_id);
    Py_ssize_t metadata_size = utf8_size(text);
    Py_XDECREF(text);
    const uint8_t *metadata_end = c->in.in.at;
    get_no_tags(&c->in);
    if (c->in.failed || PyErr_Occurred()) return TEXT("request");
    if (!look_up(SLOT(topic, partitions), PyLong_FromLongLong(index))) return TEXT("partition");
    PyObject *stored = look_up(partitions, PyLong_FromLongLong(index));
    if (!stored || !has_same_size(stored, topic_id, metadata_size)) return TEXT("offset");
    if (metadata_size > SHORT_METADATA_MAX) return TEXT("size");
    c->longest_metadata = Py_MAX(c->longest_metadata, metadata_size);

    c->key.size = c->key_prefix_size;
    put_int(&c->key, 4, index);

    put_int(&c->value, 2, VALUE_VERSION);
    put_int(&c->value, 8, offset);
    put_int(&c->value, 4, leader_epoch);
    put_uvarint(&c->value, metadata_size + 1);
    put(&c->value, metadata_end - metadata_size, metadata_size);
    put_int(&c->value, 8, c->now_ms);
    put(&c->value, TOPIC_ID_TAG, 3);
    put_topic(&c->value, topic_id);
    add_record(c, stored);

    put_int(&c->out, 4, index);
    put_int(&c->out, 2, 0); /* no error */
    put_no_tags(&c->out);
    return c->size_bytes > RECORDS_BYTES_MAX ? TEXT("size") : NULL;
}

static Decline check_topic(Commit *c) {
    bool is_by_id = c->version >= FIRST_BY_ID;
    PyObject *topic = get_topic(&c->in, c->grants, is_by_id ? FIRST_WITH_TOPIC_IDS : 0);
    int64_t count = get_length(&c->in, 4);
    if (count == 0 || PyErr_Occurred()) return TEXT("request");
    if (!topic) return TEXT("partition");
    if (!is_permitted(c->readable, SLOT(topic, name))) return TEXT("acl");
    if (PyList_Size(c->offsets) + count > INT(c->grants, appends_max)) return TEXT("size");
    if (!append_new(c->names, Py_XNewRef(SLOT(topic, name)))) return TEXT("request");
    PyObject *partitions = look_up(c->topics, Py_XNewRef(SLOT(topic, name)));
    put_int(&c->key, 2, KEY_TYPE);
    put_topic(&c->key, c->group_id);
    put_topic(&c->key, SLOT(topic, name));
    c->key_prefix_size = c->key.size;
    put_topic(&c->out, is_by_id ? SLOT(topic, topic_id) : SLOT(topic, name));
    put_length(&c->out, 4, count);
    Decline decline = NULL;
    while (count-- && !decline) decline = check_partition(c, topic, partitions);
    get_no_tags(&c->in);
    put_no_tags(&c->out);
    return decline;
}

static Decline check_request(Commit *c, PyObject *context) {
    put_int(&c->out, 4, INT(context, correlation_id));
    put_no_tags(&c->out);
    if (c->version >= FIRST_WITH_THROTTLE) put_int(&c->out, 4, 0);
    int64_t count = get_length(&c->in, 4);
    if (count == 0) return TEXT("request");
    put_length(&c->out, 4, count);
    Decline decline = NULL;
    while (count-- && !decline) decline = check_topic(c);
    get_no_tags(&c->in);
    put_no_tags(&c->out);
    return decline || is_finished(&c->in) ? decline : TEXT("request");
}

/* Changes nothing. */
PyObject *encode_commit(PyObject *, PyObject *args) {
    Commit c = {0};
    PyObject *context, *result = NULL;
    Py_buffer frame;
    Py_ssize_t offset;
    if (!PyArg_ParseTuple(args, "OOy*nUO!OL", &c.grants, &context, &frame, &offset, &c.group_id, &PyDict_Type,
                          &c.topics, &c.readable, &c.now_ms))
        return NULL;
    c.version = (int)INT(context, api_version);
    c.in = reader_of(&frame, offset, c.version >= FIRST_FLEXIBLE);
    c.out.compact = c.in.compact;
    c.names = PyList_New(0);
    c.offsets = PyList_New(0);
    c.encoded = PyList_New(0);
    Decline decline = PyErr_Occurred() ? NULL : check_request(&c, context);
    if (!PyErr_Occurred())
        result = decline ? Py_NewRef(decline)
                         : Py_BuildValue("NOOOnn", take_bytes(&c.out), c.names, c.offsets, c.encoded,
                                         c.size_bytes, c.longest_metadata);
    Py_XDECREF(c.names);
    Py_XDECREF(c.offsets);
    Py_XDECREF(c.encoded);
    PyMem_Free(c.out.bytes);
    PyMem_Free(c.key.bytes);
    PyMem_Free(c.value.bytes);
    PyBuffer_Release(&frame);
    return result;
}

/* The reference is CommittedOffset.update. A lack of memory leaves the offset as it was. */
static void replay_one(PyObject *stored, PyObject *pair, int64_t record_offset, PyObject *timestamp) {
    PyObject *value = pair ? PyTuple_GetItem(pair, 1) : NULL;
    char *bytes;
    Py_ssize_t size;
    if (!value || PyBytes_AsStringAndSize(value, &bytes, &size) < 0) return;
    Reader r = {{(uint8_t *)bytes, (uint8_t *)bytes + size}, true, false};
    get_int(&r, 2); /* the version */
    int64_t offset = get_int(&r, 8);
    PyObject *committed = PyLong_FromLongLong(offset), *position = PyLong_FromLongLong(record_offset);
    PyObject *leader_epoch = PyLong_FromLongLong(get_int(&r, 4));
    PyObject *metadata = get_nullable_text(&r);
    if (!PyErr_Occurred() && !r.failed) {
        if (offset != INT(stored, committed_offset)) SET(stored, moved_ms, Py_NewRef(timestamp));
        SET(stored, committed_offset, Py_NewRef(committed));
        SET(stored, record_offset, Py_NewRef(position));
        SET(stored, leader_epoch, Py_NewRef(leader_epoch));
        SET(stored, metadata, Py_NewRef(metadata));
        SET(stored, commit_timestamp_ms, Py_NewRef(timestamp));
    }
    Py_XDECREF(committed);
    Py_XDECREF(position);
    Py_XDECREF(leader_epoch);
    Py_XDECREF(metadata);
}

PyObject *replay_commit(PyObject *, PyObject *args) {
    PyObject *offsets, *encoded, *timestamp;
    long long base_offset;
    if (!PyArg_ParseTuple(args, "O!O!OL", &PyList_Type, &offsets, &PyList_Type, &encoded, &timestamp, &base_offset))
        return NULL;
    for (Py_ssize_t i = 0; i < PyList_Size(offsets) && !PyErr_Occurred(); i++)
        replay_one(PyList_GetItem(offsets, i), PyList_GetItem(encoded, i), base_offset + i, timestamp);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}
