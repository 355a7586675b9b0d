/* What leaders and followers do alike for an appended batch. The reference is Log._index_batch in storage/log.py. */
#include "fast_path.h"

enum { LOG_OVERHEAD_BYTES = 12 };

bool read_batch(Cursor *in, Batch *batch) {
    Reader r = {*in, false, false};
    batch->base_offset = get_int(&r, 8);
    batch->size = LOG_OVERHEAD_BYTES + get_int(&r, 4);
    batch->leader_epoch = get_int(&r, 4);
    batch->magic = get_int(&r, 1);
    batch->crc = (uint32_t)get_int(&r, 4);
    batch->attributes = get_int(&r, 2);
    batch->last_delta = get_int(&r, 4);
    batch->base_timestamp = get_int(&r, 8);
    batch->max_timestamp = get_int(&r, 8);
    batch->producer_id = get_int(&r, 8);
    batch->producer_epoch = get_int(&r, 2);
    batch->base_sequence = get_int(&r, 4);
    batch->count = get_int(&r, 4);
    batch->marker = NULL;
    get_bytes(&r, batch->size - BATCH_HEADER_BYTES);
    if (r.failed || batch->magic != MAGIC || batch->last_delta < 0) return false;
    batch->bytes = (Cursor){in->at, r.in.at};
    *in = r.in;
    return true;
}

bool has_valid_crc(PyObject *grants, const Batch *batch) {
    PyObject *covered = view_of(batch->bytes.at + ATTRIBUTES_AT, batch->size - ATTRIBUTES_AT);
    PyObject *crc = call_with(SLOT(grants, crc32c), covered);
    bool is_valid = as_int(crc) == batch->crc;
    Py_XDECREF(crc);
    return is_valid;
}

PyObject *head_of(PyObject *grant, const Batch *batch, int64_t position) {
    int64_t fields[] = {position, batch->size, batch->base_offset, batch->base_offset + batch->last_delta,
                        batch->leader_epoch, batch->attributes, batch->base_timestamp, batch->max_timestamp,
                        batch->producer_id, batch->producer_epoch, batch->base_sequence, batch->count};
    return tuple_like(SLOT(SLOT(grant, grants), batch_head), sizeof fields / sizeof *fields, fields);
}

PyObject *known_producer(PyObject *grant, const Batch *batch) {
    return look_up(SLOT(SLOT(SLOT(grant, log), producers), _producers), PyLong_FromLongLong(batch->producer_id));
}

PyObject *producer_of(PyObject *grant, const Batch *batch) {
    PyObject *producers = SLOT(SLOT(grant, log), producers), *producer = known_producer(grant, batch);
    bool is_transactional = batch->attributes & TRANSACTIONAL;
    /* A pending verification belongs to a later transaction, and the batch would end it. */
    if (is_transactional && look_up(SLOT(producers, _verifications), PyLong_FromLongLong(batch->producer_id)))
        return NULL;
    bool continues = producer && batch->base_sequence >= 0 && INT(producer, epoch) == batch->producer_epoch &&
                     is_transactional == (SLOT(producer, txn_first_offset) != Py_None);
    return continues ? producer : NULL;
}

bool fits_segment(PyObject *grant, const Batch *batch, int64_t position) {
    return position + batch->size <= INT(grant, size_max) && batch->max_timestamp <= INT(grant, timestamp_max) &&
           batch->base_offset <= INT(grant, offset_max) - batch->last_delta;
}

void stamp_offset(const Batch *batch, Write *write) {
    memcpy(write->prefix, batch->bytes.at, PRODUCER_AT);
    write_int(write->prefix, 8, batch->base_offset);
    write_int(write->prefix + LEADER_EPOCH_AT, 4, INT(write->grant, leader_epoch));
    write->prefix_size = PRODUCER_AT;
    write->body = (Cursor){batch->bytes.at + PRODUCER_AT, batch->bytes.end};
}

/* The last entry of a sequence of integers, or -1. */
static int64_t last_of(PyObject *sequence) {
    Py_ssize_t count = PyErr_Occurred() ? 0 : PySequence_Size(sequence);
    PyObject *last = count > 0 ? PySequence_GetItem(sequence, count - 1) : NULL;
    int64_t value = as_int(last);
    Py_XDECREF(last);
    return value;
}

static void add_index_entries(PyObject *segment, int64_t last_offset, int64_t position) {
    PyObject *offsets = SLOT(segment, _offset_index), *times = SLOT(segment, _time_index);
    int64_t base_offset = INT(segment, base_offset), timestamp = INT(segment, _max_timestamp);
    push(SLOT(offsets, _offsets), PyLong_FromLongLong(last_offset - base_offset));
    push(SLOT(offsets, _positions), PyLong_FromLongLong(position));
    if (timestamp > last_of(SLOT(times, _timestamps))) {
        push(SLOT(times, _timestamps), PyLong_FromLongLong(timestamp));
        push(SLOT(times, _offsets), PyLong_FromLongLong(INT(segment, _max_timestamp_offset) - base_offset));
    }
    SET_INT(segment, bytes_since_index_entry, 0);
    SET(segment, index_grew, Py_NewRef(Py_True));
}

static void note_in_segment(PyObject *grant, const Batch *batch, int64_t last_offset) {
    PyObject *segment = SLOT(grant, segment);
    int64_t position = INT(segment, size);
    ADD(segment, size, batch->size);
    if (batch->max_timestamp > INT(segment, _max_timestamp)) {
        SET_INT(segment, _max_timestamp, batch->max_timestamp);
        SET_INT(segment, _max_timestamp_offset, last_offset);
    }
    if (INT(segment, bytes_since_index_entry) > INT(segment, index_interval_bytes))
        add_index_entries(segment, last_offset, position);
    ADD(segment, bytes_since_index_entry, batch->size);
    if (last_offset > INT(segment, _recent_floor)) {
        push(SLOT(segment, _recent_offsets), PyLong_FromLongLong(last_offset));
        push(SLOT(segment, _recent_positions), PyLong_FromLongLong(position));
        int64_t count_max = INT(SLOT(grant, grants), recent_batches_max);
        if (!PyErr_Occurred() && PySequence_Size(SLOT(segment, _recent_offsets)) >= count_max)
            Py_XDECREF(CALL(segment, "trim_recent", NULL));
    }
}

/* Consumes `metadata`. */
static void remember_batch(PyObject *producer, PyObject *metadata) {
    PyObject *before = SLOT(producer, recent);
    Py_ssize_t count = PyErr_Occurred() ? 0 : PyTuple_Size(before), kept = Py_MIN(count, BATCHES_REMEMBERED - 1);
    PyObject *after = PyErr_Occurred() ? NULL : PyTuple_New(kept + 1);
    for (Py_ssize_t i = 0; after && i <= kept; i++)
        PyTuple_SetItem(after, i, Py_NewRef(i < kept ? PyTuple_GetItem(before, count - kept + i) : metadata));
    SET(producer, recent, after);
    Py_XDECREF(metadata);
}

static void note_in_producer(PyObject *grant, const Batch *batch, int64_t last_offset) {
    PyObject *producer = producer_of(grant, batch);
    if (!producer) {
        PyObject *head = head_of(grant, batch, INT(SLOT(grant, segment), size) - batch->size);
        Py_XDECREF(CALL(grant, "apply_batch", "OO", head, batch->marker ? batch->marker : Py_None));
        Py_XDECREF(head);
        return;
    }
    int64_t last_sequence = (batch->base_sequence + batch->last_delta) & INT32_MAX;
    int64_t fields[] = {last_sequence, last_offset, batch->last_delta, batch->max_timestamp};
    remember_batch(producer, tuple_like(SLOT(SLOT(grant, grants), batch_metadata), 4, fields));
    SET_INT(producer, last_timestamp, batch->max_timestamp);
}

void begin_notes(PyObject *grant) {
    SET(SLOT(grant, segment), index_grew, Py_NewRef(Py_False)); /* the grant has left room in the indexes */
}

void note_batch(PyObject *grant, const Batch *batch) {
    int64_t last_offset = batch->base_offset + batch->last_delta;
    note_in_segment(grant, batch, last_offset);
    if (batch->producer_id >= 0) note_in_producer(grant, batch, last_offset);
}

/* If the log is already withheld and queued for its next sync, `Grant.appended` would only count the append. */
static bool joins_queued_sync(PyObject *log) {
    PyObject *flushes = SLOT(log, flushes);
    if (!flushes || flushes == Py_None || INT(SLOT(log, config), flush_messages) != 1) return false;
    if (SLOT(SLOT(log, durability), held) == Py_None || !look_up(SLOT(flushes, _due), Py_NewRef(log))) return false;
    ADD(flushes, _appends, 1);
    return true;
}

void end_notes(PyObject *grant, const Batch *last) {
    int64_t last_offset = last->base_offset + last->last_delta;
    PyObject *log = SLOT(grant, log), *segment = SLOT(grant, segment);
    int64_t fields[] = {last_offset + 1, INT(segment, base_offset), INT(segment, size)};
    PyObject *end = tuple_like(SLOT(log, log_end_offset_metadata), 3, fields);
    PyObject *end_before = Py_XNewRef(SLOT(log, log_end_offset_metadata));
    SET(log, log_end_offset_metadata, end);
    SET_INT(SLOT(log, producers), map_end_offset, last_offset + 1);
    if (IS_TRUE(grant, syncs) && !joins_queued_sync(log)) Py_XDECREF(CALL(grant, "appended", "(O)", end_before));
    Py_XDECREF(end_before);
}

void count_traffic(PyObject *grant, const Batch *batch) {
    PyObject *traffic = SLOT(SLOT(grant, partition), traffic);
    ADD(traffic, produces, 1);
    ADD(traffic, messages_in, batch->count);
    ADD(traffic, bytes_in, batch->size);
    if (PyErr_Occurred()) abandon_log(grant);
}

void abandon_log(PyObject *grant) {
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    PyObject *directory = SLOT(SLOT(grant, log), directory), *error = SLOT(SLOT(grant, grants), interrupted);
    Py_XDECREF(CALL(grant, "fail", "O", error));
    /* If even that call had no memory, this still stops all use of the log. */
    if (SLOT(directory, failure) == Py_None) SET(directory, failure, Py_XNewRef(error));
    PyErr_Restore(type, value, traceback);
}
