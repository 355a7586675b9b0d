/* The records that coordinators write. The references are in coordinator/groups/record_codec.py and
 * protocol/record_batch_builder.py. */
#include "commits.h"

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
        put(w, TOPIC_ID_TAG, 3);
        put_topic(w, topic_id);
    }
    return SLOT(value, unknown_tags) == Py_None;
}

PyObject *encode_offset_commit(PyObject *, PyObject *args) {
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

static int varint_size(int64_t value) { return value < 64 ? 1 : (71 - __builtin_clzll(value)) / 7; }

/* Appends a (key, value) pair as a record. The value may be None. */
static void put_record(Writer *w, PyObject *pair, int64_t offset_delta) {
    char *bytes[2] = {NULL, NULL};
    Py_ssize_t sizes[2] = {-1, -1}, size = 3 + varint_size(offset_delta);
    for (int i = 0; i < 2; i++) {
        PyObject *field = pair && !w->failed ? PyTuple_GetItem(pair, i) : NULL;
        w->failed |= !field || (field != Py_None && PyBytes_AsStringAndSize(field, &bytes[i], &sizes[i]) < 0);
        size += varint_size(sizes[i]) + Py_MAX(sizes[i], 0);
    }
    put_varint(w, size);
    put_int(w, 2, 0); /* attributes and timestamp delta */
    put_varint(w, offset_delta);
    for (int i = 0; i < 2; i++) {
        put_varint(w, sizes[i]);
        if (bytes[i]) put(w, bytes[i], sizes[i]);
    }
    put_varint(w, 0); /* headers */
}

PyObject *encode_records(PyObject *, PyObject *pairs) {
    Writer w = {0};
    Py_ssize_t count = PySequence_Size(pairs);
    PyObject *records = count < 0 ? NULL : PyList_New(0);
    for (Py_ssize_t i = 0; records && i < count; i++) {
        PyObject *pair = PySequence_GetItem(pairs, i);
        put_record(&w, pair, i);
        if (!append_new(records, take_bytes(&w))) Py_CLEAR(records);
        Py_XDECREF(pair);
    }
    PyMem_Free(w.bytes);
    return records;
}

void put_batch(Writer *w, PyObject *pairs, int64_t timestamp, PyObject *crc32c) {
    Py_ssize_t count = PyList_Size(pairs);
    grow(w, 64 * count);
    put_int(w, 8, 0);  /* base offset */
    put_int(w, 4, 0);  /* length, set below */
    put_int(w, 4, -1); /* leader epoch */
    put_int(w, 1, MAGIC);
    put_int(w, 6, 0); /* CRC, set below, and attributes */
    put_int(w, 4, count - 1);
    put_int(w, 8, timestamp);
    put_int(w, 8, timestamp);
    put_int(w, 8, -1); /* producer id */
    put_int(w, 6, -1); /* producer epoch and base sequence */
    put_int(w, 4, count);
    for (Py_ssize_t i = 0; i < count && !w->failed; i++) put_record(w, PyList_GetItem(pairs, i), i);
    if (w->failed) return;
    PyObject *crc = call_with(crc32c, view_of((uint8_t *)w->bytes + ATTRIBUTES_AT, w->size - ATTRIBUTES_AT));
    write_int(w->bytes + 8, 4, w->size - LEADER_EPOCH_AT);
    write_int(w->bytes + CRC_AT, 4, as_int(crc));
    Py_XDECREF(crc);
}
