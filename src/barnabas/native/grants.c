/* From the topics and partitions of a request to their grants. See replica/grants.py. */
#include "fast_path.h"

PyObject *get_topic(Reader *r, PyObject *grants, int version) {
    if (version < FIRST_WITH_TOPIC_IDS) {
        PyObject *name = get_text(r);
        return look_up(SLOT(SLOT(grants, image), topics), name);
    }
    Cursor id = get_bytes(r, 16);
    if (r->failed) return NULL;
    PyObject *key = PyBytes_FromStringAndSize((const char *)id.at, 16);
    return look_up(SLOT(SLOT(grants, image), topics_by_id), key);
}

bool is_permitted(PyObject *permitted, PyObject *name) {
    return permitted == Py_None || (!PyErr_Occurred() && drop_is(PyObject_GetItem(permitted, name), Py_True));
}

static bool is_equal(PyObject *one, PyObject *other) {
    return one && other && (one == other || PyObject_RichCompareBool(one, other, Py_EQ) == 1);
}

PyObject *grant_of(PyObject *grants, PyObject *name, PyObject *topic_id, int64_t index) {
    PyObject *number = PyErr_Occurred() ? NULL : PyLong_FromLongLong(index);
    PyObject *key = number ? PyTuple_Pack(2, name, number) : NULL;
    Py_XDECREF(number);
    PyObject *partition = look_up(SLOT(grants, partitions), key);
    if (!partition) return NULL;
    PyObject *no_id = SLOT(grants, null_uuid); /* a session has its own copy */
    if (topic_id != no_id && !is_equal(topic_id, SLOT(partition, topic_id)) && !is_equal(topic_id, no_id)) return NULL;
    PyObject *log = SLOT(partition, log), *grant = SLOT(SLOT(log, watch), grant);
    /* These two change without notifying the watch. */
    if (SLOT(SLOT(log, directory), failure) != Py_None) return NULL;
    if (grant && grant != Py_None && SLOT(grant, config) == SLOT(log, config)) return Py_NewRef(grant);
    grant = CALL(grants, "issue", "O", partition);
    if (grant == Py_None) Py_CLEAR(grant);
    return grant;
}
