/* A follower's append of the batches that its leader sent. The reference is Log.append_fetched (R10). */
#include "fast_path.h"

/* Whether the bytes that read_batch refused are only the beginning of a batch, and not a corrupt one. */
static bool is_partial(Cursor rest, const Batch *batch) {
    int64_t size = rest.end - rest.at;
    return size < BATCH_HEADER_BYTES ||
           (batch->size > size && batch->magic == MAGIC && batch->last_delta >= 0 && batch->base_offset >= 0);
}

/* Checks the whole batches at the start of `write->body`, and cuts off the partial one that may follow. */
static bool check_batches(PyObject *grants, Write *write) {
    PyObject *grant = write->grant;
    int64_t next_offset = field_of(SLOT(SLOT(grant, log), log_end_offset_metadata), 0), position = write->position;
    int64_t epoch = INT(SLOT(SLOT(grant, log), leader_epochs), latest_epoch);
    Cursor in = write->body;
    Batch batch;
    for (; read_batch(&in, &batch); position += batch.size) {
        if (batch.leader_epoch != epoch || batch.attributes & CONTROL ||
            batch.base_offset != next_offset || !fits_segment(grant, &batch, position) ||
            (batch.producer_id < 0 && batch.attributes & TRANSACTIONAL) || !has_valid_crc(grants, &batch))
            return false;
        next_offset = batch.base_offset + batch.last_delta + 1;
    }
    write->body.end = in.at;
    return in.at > write->body.at && is_partial(in, &batch) && !PyErr_Occurred();
}

static int64_t append_batches(PyObject *grants, PyObject *grant, Cursor records) {
    Write write = {.grant = grant, .position = INT(SLOT(grant, segment), size), .body = records};
    if (!IS_TRUE(grant, may_replicate) || !check_batches(grants, &write) || !write_all(&write, 1)) return 0;
    begin_notes(grant);
    Cursor in = write.body;
    for (Batch batch; read_batch(&in, &batch);) {
        note_batch(grant, &batch);
        if (in.at == in.end) end_notes(grant, &batch);
    }
    if (PyErr_Occurred()) abandon_log(grant);
    return write.body.end - write.body.at;
}

PyObject *append_fetched(PyObject *, PyObject *args) {
    PyObject *grants, *partition;
    Py_buffer view;
    if (!PyArg_ParseTuple(args, "OOy*", &grants, &partition, &view)) return NULL;
    PyObject *grant = grant_of(grants, SLOT(partition, topic), SLOT(partition, topic_id), INT(partition, partition));
    int64_t size = 0;
    if (grant && SLOT(grant, partition) == partition)
        size = append_batches(grants, grant, reader_of(&view, 0, false).in);
    Py_XDECREF(grant);
    PyBuffer_Release(&view);
    return PyErr_Occurred() ? NULL : PyLong_FromLongLong(size);
}
