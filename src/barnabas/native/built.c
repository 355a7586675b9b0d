/* A leader's append of a batch that the broker itself has built. The reference is Log.append. */
#include "fast_path.h"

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

PyObject *append_built(PyObject *Py_UNUSED(module), PyObject *args) {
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
