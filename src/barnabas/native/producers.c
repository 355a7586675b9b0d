/* The entries of a producer snapshot and of its recent batches. A partition may know a million producers.
 * The reference is pack_producers_in_python in storage/producer_state/entry.py. */
#include "fast_path.h"

/* A BatchMetadata. */
typedef struct {
    int64_t last_sequence, last_offset, offset_delta, timestamp;
} Remembered;

static Remembered batch_at(PyObject *batches, Py_ssize_t index) {
    PyObject *item = PyTuple_GetItem(batches, index);
    return (Remembered){field_of(item, 0), field_of(item, 1), field_of(item, 2), field_of(item, 3)};
}

static void put_entry(Writer *w, PyObject *state, Remembered batch, int64_t coordinator_epoch, int64_t txn_offset) {
    put_int(w, 8, INT(state, producer_id));
    put_int(w, 2, INT(state, epoch));
    put_int(w, 4, batch.last_sequence);
    put_int(w, 8, batch.last_offset);
    put_int(w, 4, batch.offset_delta);
    put_int(w, 8, batch.timestamp);
    put_int(w, 4, coordinator_epoch);
    put_int(w, 8, txn_offset);
}

static void put_producer(Writer *snapshot, Writer *recent, PyObject *state) {
    PyObject *batches = SLOT(state, recent), *txn_offset = SLOT(state, txn_first_offset);
    Py_ssize_t count = batches ? PyTuple_Size(batches) : 0;
    Remembered last = count > 0 ? batch_at(batches, count - 1) : (Remembered){-1, -1, 0, 0};
    last.timestamp = INT(state, last_timestamp);
    put_entry(snapshot, state, last, INT(state, coordinator_epoch), txn_offset == Py_None ? -1 : as_int(txn_offset));
    if (count < 2 || last.last_sequence < 0) return;
    for (Py_ssize_t i = 0; i < count; i++) put_entry(recent, state, batch_at(batches, i), -1, -1);
}

PyObject *pack_producers(PyObject *, PyObject *states) {
    Writer snapshot = {0}, recent = {0};
    Py_ssize_t count = PyList_Size(states);
    for (Py_ssize_t i = 0; i < count && !PyErr_Occurred(); i++)
        put_producer(&snapshot, &recent, PyList_GetItem(states, i));
    PyObject *result = PyErr_Occurred() ? NULL : Py_BuildValue("NN", take_bytes(&snapshot), take_bytes(&recent));
    PyMem_Free(snapshot.bytes);
    PyMem_Free(recent.bytes);
    return result;
}
