/* Fetch and Produce responses. The references are the generated encoders. */
#include "wire.h"

/* A new reference to an attribute, whose name is interned on first use; NULL after a failure. */
#define GET(w, object, name) __extension__({ static PyObject *interned; get(w, object, #name, &interned); })

static PyObject *checked(Writer *w, PyObject *result) {
    w->failed |= !result;
    return result;
}

static PyObject *get(Writer *w, PyObject *object, const char *name, PyObject **interned) {
    if (!w->failed && !*interned) *interned = checked(w, PyUnicode_InternFromString(name));
    return w->failed ? NULL : checked(w, PyObject_GetAttr(object, *interned));
}

static PyObject *item(Writer *w, PyObject *sequence, Py_ssize_t index) {
    return w->failed ? NULL : checked(w, PySequence_GetItem(sequence, index));
}

static Py_ssize_t count_of(Writer *w, PyObject *sequence) {
    Py_ssize_t count = w->failed ? -1 : PyObject_Size(sequence);
    w->failed = count < 0;
    return count;
}

/* These two consume their reference. */
static int64_t number(Writer *w, PyObject *value) {
    int64_t result = value ? PyLong_AsLongLong(value) : -1;
    w->failed |= result == -1 && PyErr_Occurred();
    Py_XDECREF(value);
    return result;
}

static bool is_none(PyObject *value) {
    bool result = value == Py_None;
    Py_XDECREF(value);
    return result;
}

#define PUT_FIELD(w, size, object, name) put_int(w, size, number(w, GET(w, object, name)))

static void put_new_topic(Writer *w, PyObject *topic) {
    put_topic(w, topic);
    Py_XDECREF(topic);
}

/* A writer that failed without an exception met something that needs the generated encoder. */
static PyObject *finish(Writer *w, PyObject *response) {
    PyMem_Free(w->bytes);
    if (!w->failed) return response;
    Py_XDECREF(response);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

/* Fetch */

static PyObject *topic_at(Writer *w, PyObject *partitions, Py_ssize_t index, bool by_id) {
    PyObject *partition = item(w, partitions, index);
    PyObject *topic = by_id ? GET(w, partition, topic_id) : GET(w, partition, topic);
    Py_XDECREF(partition);
    return topic;
}

/* Returns the end of the consecutive partitions of one topic that start at `index`. */
static Py_ssize_t topic_end(Writer *w, PyObject *partitions, Py_ssize_t index, Py_ssize_t count, bool by_id) {
    PyObject *first = topic_at(w, partitions, index, by_id);
    while (++index < count) {
        PyObject *next = topic_at(w, partitions, index, by_id);
        int equal = next ? PyObject_RichCompareBool(first, next, Py_EQ) : -1;
        Py_XDECREF(next);
        w->failed = equal < 0;
        if (equal != 1) break;
    }
    Py_XDECREF(first);
    return index;
}

static void put_fetched(Writer *w, PyObject *parts, PyObject *partition, PyObject *result) {
    if (!is_none(GET(w, result, diverging_epoch)) || number(w, GET(w, result, leader_id)) >= 0) w->failed = true;
    PUT_FIELD(w, 4, partition, partition);
    PUT_FIELD(w, 2, result, error_code);
    PUT_FIELD(w, 8, result, high_watermark);
    PUT_FIELD(w, 8, result, last_stable_offset);
    PUT_FIELD(w, 8, result, log_start_offset);
    PyObject *aborted = GET(w, result, aborted_transactions), *records = GET(w, result, records);
    Py_ssize_t count = aborted == Py_None ? -1 : count_of(w, aborted);
    put_length(w, 4, count);
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *transaction = item(w, aborted, i);
        PUT_FIELD(w, 8, transaction, producer_id);
        PUT_FIELD(w, 8, transaction, first_offset);
        put_no_tags(w);
        Py_XDECREF(transaction);
    }
    PUT_FIELD(w, 4, result, preferred_read_replica);
    put_length(w, 4, records == Py_None ? 0 : number(w, GET(w, records, length)));
    if (records != Py_None) w->failed = !append_new(parts, take_bytes(w)) || PyList_Append(parts, records) < 0;
    put_no_tags(w);
    Py_XDECREF(aborted);
    Py_XDECREF(records);
}

PyObject *encode_fetch_response(PyObject *, PyObject *args) {
    int version, session_id;
    PyObject *header, *partitions, *results;
    if (!PyArg_ParseTuple(args, "iSiOO", &version, &header, &session_id, &partitions, &results)) return NULL;
    Writer *w = &(Writer){.compact = version >= 12};
    bool by_id = version >= 13;
    PyObject *parts = checked(w, PyList_New(0));
    Py_ssize_t count = count_of(w, results), topics = 0;
    for (Py_ssize_t i = 0; i < count; i = topic_end(w, partitions, i, count, by_id)) topics++;
    put(w, PyBytes_AsString(header), PyBytes_Size(header));
    put_int(w, 6, 0); /* no throttle time, no error */
    put_int(w, 4, session_id);
    put_length(w, 4, topics);
    for (Py_ssize_t i = 0; i < count;) {
        Py_ssize_t end = --topics ? topic_end(w, partitions, i, count, by_id) : count;
        put_new_topic(w, topic_at(w, partitions, i, by_id));
        for (put_length(w, 4, end - i); i < end; i++) {
            PyObject *partition = item(w, partitions, i), *result = item(w, results, i);
            put_fetched(w, parts, partition, result);
            Py_XDECREF(partition);
            Py_XDECREF(result);
        }
        put_no_tags(w);
    }
    put_no_tags(w);
    w->failed = !append_new(parts, take_bytes(w));
    return finish(w, parts);
}

/* Produce */

static void put_appended(Writer *w, PyObject *partition, PyObject *result) {
    PyObject *record_errors = GET(w, result, record_errors);
    if (count_of(w, record_errors) || !is_none(GET(w, result, error_message)) ||
        number(w, GET(w, result, leader_id)) >= 0)
        w->failed = true;
    Py_XDECREF(record_errors);
    PUT_FIELD(w, 4, partition, index);
    PUT_FIELD(w, 2, result, error_code);
    PUT_FIELD(w, 8, result, base_offset);
    PUT_FIELD(w, 8, result, log_append_time_ms);
    PUT_FIELD(w, 8, result, log_start_offset);
    put_length(w, 4, 0);  /* no record errors */
    put_length(w, 2, -1); /* no error message */
    put_no_tags(w);
}

PyObject *encode_produce_response(PyObject *, PyObject *args) {
    int version;
    PyObject *header, *topics, *results;
    if (!PyArg_ParseTuple(args, "iSOO", &version, &header, &topics, &results)) return NULL;
    Writer *w = &(Writer){.compact = true};
    Py_ssize_t topic_count = count_of(w, topics), position = 0;
    put(w, PyBytes_AsString(header), PyBytes_Size(header));
    put_length(w, 4, topic_count);
    for (Py_ssize_t t = 0; t < topic_count; t++) {
        PyObject *topic = item(w, topics, t), *partitions = GET(w, topic, partition_data);
        put_new_topic(w, version >= 13 ? GET(w, topic, topic_id) : GET(w, topic, name));
        Py_ssize_t count = count_of(w, partitions);
        put_length(w, 4, count);
        for (Py_ssize_t i = 0; i < count; i++) {
            PyObject *partition = item(w, partitions, i), *result = item(w, results, position++);
            put_appended(w, partition, result);
            Py_XDECREF(partition);
            Py_XDECREF(result);
        }
        put_no_tags(w);
        Py_XDECREF(topic);
        Py_XDECREF(partitions);
    }
    put_int(w, 4, 0); /* no throttle time */
    put_no_tags(w);
    return finish(w, take_bytes(w));
}
