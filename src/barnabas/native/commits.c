/* The records that coordinators write. The references are in coordinator/groups/record_codec.py and
 * protocol/record_batch_builder.py. */
#include "objects.h"
#include "wire.h"

enum { KEY_TYPE = 1, VALUE_VERSION = 4, TOPIC_ID_BYTES = 16, SHORT_METADATA_MAX = 126 };

/* Returns the size of the string. */
static Py_ssize_t put_text(Writer *w, PyObject *text) {
    Py_ssize_t size = 0;
    const char *bytes = text ? PyUnicode_AsUTF8AndSize(text, &size) : NULL;
    w->failed |= !bytes;
    put_length(w, 2, size);
    put(w, bytes, size);
    return size;
}

/* Returns whether the value fits. */
static bool put_int32(Writer *w, int64_t value) {
    put_int(w, 4, value);
    return value == (int32_t)value;
}

static bool put_key(Writer *w, PyObject *key) {
    put_int(w, 2, KEY_TYPE);
    return put_text(w, SLOT(key, group)) <= INT16_MAX && put_text(w, SLOT(key, topic)) <= INT16_MAX &&
           put_int32(w, INT(key, partition)) && SLOT(key, unknown_tags) == Py_None;
}

static bool put_value(Writer *w, PyObject *value) {
    static const char no_topic_id[TOPIC_ID_BYTES];
    w->compact = true;
    put_int(w, 2, VALUE_VERSION);
    put_int(w, 8, INT(value, offset));
    if (!put_int32(w, INT(value, leader_epoch)) || put_text(w, SLOT(value, metadata)) > SHORT_METADATA_MAX)
        return false;
    put_int(w, 8, INT(value, commit_timestamp));
    PyObject *topic_id = SLOT(value, topic_id);
    if (!topic_id || !PyBytes_Check(topic_id) || PyBytes_Size(topic_id) != TOPIC_ID_BYTES) return false;
    if (memcmp(PyBytes_AsString(topic_id), no_topic_id, TOPIC_ID_BYTES) == 0) {
        put_no_tags(w);
    } else {
        put(w, "\x01\x00\x10", 3); /* one tagged field: tag 0, 16 bytes */
        put_topic(w, topic_id);
    }
    return SLOT(value, unknown_tags) == Py_None;
}

PyObject *encode_offset_commit(PyObject *Py_UNUSED(module), PyObject *args) {
    PyObject *key, *value;
    if (!PyArg_ParseTuple(args, "OO", &key, &value)) return NULL;
    Writer w = {0};
    PyObject *encoded_key = put_key(&w, key) ? take_bytes(&w) : NULL;
    PyObject *encoded_value = encoded_key && put_value(&w, value) ? take_bytes(&w) : NULL;
    PyObject *result = encoded_value && !PyErr_Occurred() ? PyTuple_Pack(2, encoded_key, encoded_value) : NULL;
    Py_XDECREF(encoded_key);
    Py_XDECREF(encoded_value);
    PyMem_Free(w.bytes);
    if (PyErr_Occurred() && PyErr_ExceptionMatches(PyExc_OverflowError)) PyErr_Clear();
    return result || PyErr_Occurred() ? result : Py_NewRef(Py_None);
}

static void put_varint(Writer *w, int64_t value) { put_uvarint(w, (uint64_t)value << 1 ^ (uint64_t)(value >> 63)); }

/* Bytes or None. */
static void put_field(Writer *w, PyObject *field) {
    char *bytes = NULL;
    Py_ssize_t size = -1;
    w->failed |= field != Py_None && PyBytes_AsStringAndSize(field, &bytes, &size) < 0;
    put_varint(w, size);
    if (bytes) put(w, bytes, size);
}

static PyObject *encode_one(Writer *body, Writer *record, PyObject *pair, int64_t offset_delta) {
    PyObject *key, *value;
    if (!pair || !PyArg_ParseTuple(pair, "OO", &key, &value)) return NULL;
    body->size = 0;
    put_int(body, 2, 0); /* attributes and timestamp delta */
    put_varint(body, offset_delta);
    put_field(body, key);
    put_field(body, value);
    put_varint(body, 0); /* headers */
    record->failed |= body->failed;
    put_varint(record, body->size);
    put(record, body->bytes, body->size);
    return take_bytes(record);
}

PyObject *encode_records(PyObject *Py_UNUSED(module), PyObject *pairs) {
    Writer body = {0}, record = {0};
    Py_ssize_t count = PySequence_Size(pairs);
    PyObject *records = count < 0 ? NULL : PyList_New(0);
    for (Py_ssize_t i = 0; records && i < count; i++) {
        PyObject *pair = PySequence_GetItem(pairs, i);
        if (!append_new(records, encode_one(&body, &record, pair, i))) Py_CLEAR(records);
        Py_XDECREF(pair);
    }
    PyMem_Free(body.bytes);
    PyMem_Free(record.bytes);
    return records;
}
