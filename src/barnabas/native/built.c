/* A leader's append of a batch that the broker itself has built. The reference is Log.append. */
#include "commits.h"

static bool append(PyObject *grant, Batch *batch) {
    Write write = {.grant = grant, .position = INT(SLOT(grant, segment), size)};
    batch->base_offset = field_of(SLOT(SLOT(grant, log), log_end_offset_metadata), 0);
    batch->leader_epoch = INT(grant, leader_epoch);
    stamp_offset(batch, &write);
    if (!fits_segment(grant, batch, write.position) || PyErr_Occurred() || !write_all(&write, 1)) return false;
    begin_notes(grant);
    note_batch(grant, batch);
    end_notes(grant, batch);
    if (PyErr_Occurred()) abandon_log(grant);
    return true;
}

PyObject *append_built(PyObject *, PyObject *args) {
    PyObject *grant, *marker;
    Py_buffer view;
    if (!PyArg_ParseTuple(args, "Oy*O", &grant, &view, &marker)) return NULL;
    Cursor in = reader_of(&view, 0, false).in;
    Batch batch;
    bool is_whole = read_batch(&in, &batch) && in.at == in.end;
    batch.marker = marker;
    bool is_appended = is_whole && append(grant, &batch);
    PyBuffer_Release(&view);
    return PyErr_Occurred() ? NULL : PyBool_FromLong(is_appended);
}

PyObject *append_records(PyObject *, PyObject *args) {
    PyObject *grant, *pairs;
    long long now_ms;
    if (!PyArg_ParseTuple(args, "OO!L", &grant, &PyList_Type, &pairs, &now_ms)) return NULL;
    Writer w = {0};
    put_batch(&w, pairs, now_ms, SLOT(SLOT(grant, grants), crc32c));
    Batch batch;
    bool is_appended = !PyErr_Occurred() && w.size <= INT(grant, built_bytes_max) &&
                       read_batch(&(Cursor){(uint8_t *)w.bytes, (uint8_t *)w.bytes + w.size}, &batch) &&
                       append(grant, &batch);
    if (is_appended) count_traffic(grant, &batch);
    PyMem_Free(w.bytes);
    return PyErr_Occurred() ? NULL : PyBool_FromLong(is_appended);
}
