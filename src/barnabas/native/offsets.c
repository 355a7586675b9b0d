/* The results of a consumer's ListOffsets for latest offsets. The reference is latest_offset in
 * replica/list_offsets.py. */
#include "fast_path.h"

enum { FIRST_WITH_LEADER_EPOCH = 4, FIRST_FLEXIBLE = 6 };

/* The high watermark of a leader that may return it as the latest offset, or -1. */
static int64_t settled_offset(PyObject *grants, PyObject *partition, int64_t leader_epoch, bool read_committed) {
    if (!partition || SLOT(partition, state) != SLOT(grants, online) ||
        INT(partition, leader_id) != INT(partition, local_id) ||
        (leader_epoch != -1 && leader_epoch != INT(partition, leader_epoch)) ||
        (read_committed && SLOT(SLOT(partition, log), first_unstable_offset) != Py_None))
        return -1;
    int64_t offset = field_of(SLOT(partition, _high_watermark), 0);
    return offset >= INT(partition, leader_epoch_start_offset) ? offset : -1;
}

/* encode_latest_offsets(grants, name, wanted, read_committed, version, encode_one): the results of a topic's
 * partitions. `encode_one` gives those that are not a settled offset. */
PyObject *encode_latest_offsets(PyObject *, PyObject *args) {
    PyObject *grants, *name, *wanted, *encode_one;
    int read_committed, version;
    if (!PyArg_ParseTuple(args, "OUO!piO", &grants, &name, &PyList_Type, &wanted, &read_committed, &version, &encode_one))
        return NULL;
    Writer out = {.compact = version >= FIRST_FLEXIBLE};
    for (Py_ssize_t i = 0; !PyErr_Occurred() && i < PyList_Size(wanted); i++) {
        PyObject *requested = PyList_GetItem(wanted, i), *index = SLOT(requested, partition_index);
        PyObject *partition = look_up(SLOT(grants, partitions), index ? PyTuple_Pack(2, name, index) : NULL);
        int64_t offset = settled_offset(grants, partition, INT(requested, current_leader_epoch), read_committed);
        if (offset < 0) {
            PyObject *result = call_with(encode_one, Py_NewRef(requested));
            const char *bytes = result ? PyBytes_AsString(result) : NULL;
            if (bytes) put(&out, bytes, PyBytes_Size(result));
            Py_XDECREF(result);
            continue;
        }
        put_int(&out, 4, as_int(index));
        put_int(&out, 2, 0);  /* no error */
        put_int(&out, 8, -1); /* no timestamp */
        put_int(&out, 8, offset);
        if (version >= FIRST_WITH_LEADER_EPOCH) put_int(&out, 4, INT(partition, leader_epoch));
        put_no_tags(&out);
    }
    PyObject *results = PyErr_Occurred() ? NULL : take_bytes(&out);
    PyMem_Free(out.bytes);
    return results;
}
