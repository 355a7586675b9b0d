/* Produce requests, v3-13: checks them and encodes their responses, then writes, then updates the logs.
 * The references are handlers/api/api_00_produce.py and storage/batch_validation.py. */
#include "fast_path.h"

#include <stdckdint.h>

enum { ZSTD = 4, FIRST_WITH_LOG_START = 5, FIRST_WITH_ZSTD = 7, FIRST_WITH_RECORD_ERRORS = 8, FIRST_FLEXIBLE = 9 };

typedef struct {
    /* Of all requests */
    PyObject *grants;
    PyObject *last_writes; /* by partition, an index of `writes` and `batches` */
    PyObject *admitted;    /* the partitions in which the only request may begin its transaction, or NULL */
    int64_t now_ms;
    Batch *batches;
    Write *writes;
    Py_ssize_t count, capacity;
    /* Of the current request */
    PyObject *context, *writable, *appended;
    PyObject *summaries; /* None; True if large compressed batches may be postponed; or their summaries by position */
    PyObject *transactional_id, *first_batches, *postponed; /* owned, or NULL */
    const uint8_t *frame;
    bool may_transact;
    int64_t transactional_producer, transactional_epoch; /* -1 before the first transactional batch */
    int version;
    int64_t acks, bytes_left;
    Py_ssize_t first;
    Reader in;
    Writer out;
} Produce;

/* Also sets the batch's max timestamp to that of its records, because some clients leave it unset (P3). */
static bool has_valid_timestamps(const Produce *p, PyObject *grant, Batch *batch, const RecordSummary *summary) {
    int64_t lowest;
    return !ckd_add(&batch->max_timestamp, batch->base_timestamp, summary->highest) &&
           !ckd_add(&lowest, batch->base_timestamp, summary->lowest) && lowest >= 0 &&
           batch->max_timestamp - p->now_ms <= INT(grant, after_max_ms) &&
           p->now_ms - lowest <= INT(grant, before_max_ms);
}

static Decline check_summary(const Produce *p, PyObject *grant, Batch *batch, const RecordSummary *summary) {
    bool is_valid = summary->misplaced < 0 && (summary->keyless < 0 || !IS_TRUE(grant, needs_keys)) &&
                    (batch->attributes & LOG_APPEND_TIME || has_valid_timestamps(p, grant, batch, summary));
    return is_valid ? NULL : TEXT("records");
}

static Decline check_section(const Produce *p, PyObject *grant, Batch *batch, Cursor section) {
    RecordSummary summary;
    bool is_whole = summarize_records(&section, batch->count, &summary) == batch->count && section.at == section.end;
    return is_whole ? check_summary(p, grant, batch, &summary) : TEXT("records");
}

static bool count_decompressed(Produce *p, PyObject *grant, int64_t size) {
    return (p->bytes_left -= size) >= 0 && size <= INT(grant, record_bytes_max);
}

/* Lists a compressed batch, for a worker thread to summarize. The rest is checked on the second visit. */
static void postpone(Produce *p, const Batch *batch) {
    if (!p->postponed) {
        p->postponed = new_instance(SLOT(p->grants, postponed));
        SET(p->postponed, batches, PyList_New(0));
    }
    PyObject *batches = SLOT(p->postponed, batches);
    Py_ssize_t start = batch->bytes.at + BATCH_HEADER_BYTES - p->frame, end = batch->bytes.end - p->frame;
    int codec = batch->attributes & CODEC_MASK;
    if (batches) append_new(batches, Py_BuildValue("nnii", start, end, codec, (int)batch->count));
}

static Decline check_records(Produce *p, PyObject *grant, Batch *batch) {
    Cursor stored = {batch->bytes.at + BATCH_HEADER_BYTES, batch->bytes.end};
    int codec = batch->attributes & CODEC_MASK;
    if (codec == 0) return check_section(p, grant, batch, stored);
    bool has_summaries = PyDict_Check(p->summaries);
    PyObject *known = has_summaries ? look_up(p->summaries, PyLong_FromSsize_t(stored.at - p->frame)) : NULL;
    if (known) {
        RecordSummary summary = {field_of(known, 1), field_of(known, 2), field_of(known, 3), field_of(known, 4)};
        if (!count_decompressed(p, grant, field_of(known, 0))) return TEXT("size");
        return check_summary(p, grant, batch, &summary);
    }
    PyObject *copy = PyBytes_FromStringAndSize((const char *)stored.at, stored.end - stored.at);
    PyObject *section = CALL(p->grants, "decompress", "iOi", codec, copy, (int)batch->count);
    Py_XDECREF(copy);
    Decline decline = TEXT("size");
    Py_buffer view;
    if (section && section != Py_None && PyObject_GetBuffer(section, &view, PyBUF_SIMPLE) == 0) {
        if (count_decompressed(p, grant, view.len))
            decline = check_section(p, grant, batch, reader_of(&view, 0, false).in);
        PyBuffer_Release(&view);
    }
    Py_XDECREF(section);
    return decline;
}

/* Whether the batch follows the producer's last one and repeats none of those that are remembered (P4). */
static bool is_next_of_producer(PyObject *grant, const Batch *batch) {
    PyObject *producer = producer_of(grant, batch), *batches = producer ? SLOT(producer, recent) : NULL;
    Py_ssize_t count = batches ? PyTuple_Size(batches) : 0;
    int64_t last_sequence = -1;
    for (Py_ssize_t i = 0; i < count; i++) {
        last_sequence = field_of(PyTuple_GetItem(batches, i), 0);
        if (last_sequence == ((batch->base_sequence + batch->last_delta) & INT32_MAX)) return false;
    }
    return last_sequence >= 0 && batch->base_sequence == ((last_sequence + 1) & INT32_MAX);
}

/* Whether the request may begin or continue a transaction with this batch. All must be of one producer and epoch. */
static bool joins_transaction(Produce *p, const Batch *batch) {
    if (p->transactional_producer < 0)
        p->transactional_producer = batch->producer_id, p->transactional_epoch = batch->producer_epoch;
    return p->may_transact && batch->producer_id >= 0 && batch->producer_id == p->transactional_producer &&
           batch->producer_epoch == p->transactional_epoch && batch->base_sequence >= 0;
}

/* Lists a batch that begins a transaction, for Python to admit. Its records are checked on the second visit. */
static void list_first_batch(Produce *p, const Batch *batch, const Write *write) {
    if (!p->first_batches) {
        p->first_batches = new_instance(SLOT(p->grants, first_batches));
        SET(p->first_batches, transactional_id, Py_XNewRef(p->transactional_id));
        SET(p->first_batches, heads, PyDict_New());
    }
    PyObject *heads = SLOT(p->first_batches, heads), *partition = SLOT(write->grant, partition);
    PyObject *head = head_of(write->grant, batch, write->position);
    if (head) PyDict_SetItem(heads, partition, head);
    Py_XDECREF(head);
}

/* Puts a batch after the end of the log, and after those of earlier requests that are not written yet. */
static Decline place_batch(Produce *p, Batch *batch, Write *write) {
    PyObject *grant = write->grant, *partition = SLOT(grant, partition);
    Py_ssize_t index = write - p->writes, last = as_int(look_up(p->last_writes, Py_XNewRef(partition)));
    if (last >= p->first) return TEXT("request");
    if (last < 0) {
        batch->base_offset = field_of(SLOT(SLOT(grant, log), log_end_offset_metadata), 0);
        write->position = INT(SLOT(grant, segment), size);
    } else {
        if (p->writes[last].grant != grant) return TEXT("partition");
        batch->base_offset = p->batches[last].base_offset + p->batches[last].count;
        write->position = p->writes[last].position + p->batches[last].size;
        write->follows = index - last;
    }
    /* The producer's state does not have those batches, so it would not detect a retry of one. */
    for (Write *earlier = write; batch->producer_id >= 0 && (earlier = previous_write(earlier));)
        if (p->batches[earlier - p->writes].producer_id == batch->producer_id) return TEXT("producer");
    PyObject *number = PyErr_Occurred() ? NULL : PyLong_FromSsize_t(index);
    if (number) PyDict_SetItem(p->last_writes, partition, number);
    Py_XDECREF(number);
    return fits_segment(grant, batch, write->position) ? NULL : TEXT("segment");
}

/* Gives the write the start of the batch's header, with what the broker sets in it (P3). */
static void stamp(const Produce *p, const Batch *batch, Write *write, bool has_new_timestamp) {
    uint8_t *prefix = write->prefix;
    stamp_offset(batch, write);
    if (!(batch->attributes & LOG_APPEND_TIME || has_new_timestamp)) return;
    write_int(prefix + ATTRIBUTES_AT, 2, batch->attributes);
    write_int(prefix + MAX_TIMESTAMP_AT, 8, batch->max_timestamp);
    PyObject *crc32c = SLOT(p->grants, crc32c), *body = view_of(write->body.at, write->body.end - write->body.at);
    PyObject *crc = call_with(crc32c, view_of(prefix + ATTRIBUTES_AT, PRODUCER_AT - ATTRIBUTES_AT));
    if (crc) store(&crc, PyObject_CallFunctionObjArgs(crc32c, body, crc, NULL));
    write_int(prefix + CRC_AT, 4, as_int(crc));
    Py_XDECREF(crc);
    Py_XDECREF(body);
}

/* Reads and checks a partition's batch, and gives it the next offsets. */
static Decline check_batch(Produce *p, Cursor records, Batch *batch, Write *write) {
    PyObject *grant = write->grant, *decline = SLOT(grant, produce_decline);
    if (decline != Py_None) return decline ? decline : Py_None;
    if (!read_batch(&records, batch) || records.at != records.end || batch->base_offset != 0 ||
        batch->last_delta != batch->count - 1 || batch->size > INT(grant, batch_bytes_max))
        return TEXT("records");
    int64_t codec = batch->attributes & ~TRANSACTIONAL, topic_codec = INT(grant, codec);
    if (codec < 0 || codec > ZSTD || (codec == ZSTD && p->version < FIRST_WITH_ZSTD)) return TEXT("records");
    if (topic_codec >= 0 && codec != topic_codec) return TEXT("config");
    if (IS_TRUE(grant, stamps_time)) batch->attributes |= LOG_APPEND_TIME, batch->max_timestamp = p->now_ms;
    if (batch->attributes & TRANSACTIONAL && !joins_transaction(p, batch)) return TEXT("transaction");
    bool is_first = batch->attributes & TRANSACTIONAL && !producer_of(grant, batch);
    if (is_first ? !known_producer(grant, batch) : batch->producer_id >= 0 && !is_next_of_producer(grant, batch))
        return TEXT("producer");
    if ((decline = place_batch(p, batch, write))) return decline;
    if (is_first && !p->admitted) return list_first_batch(p, batch, write), NULL;
    if (is_first && !look_up(p->admitted, Py_XNewRef(SLOT(grant, partition)))) return TEXT("transaction");
    if (codec && p->summaries == Py_True && batch->size >= field_of(SLOT(p->grants, postponed_bytes_min), codec))
        postpone(p, batch);
    if (p->postponed) return NULL;
    if (!has_valid_crc(p->grants, batch)) return TEXT("records");
    int64_t given_timestamp = batch->max_timestamp;
    if ((decline = check_records(p, grant, batch))) return decline;
    bool has_new_timestamp = batch->max_timestamp != given_timestamp;
    if (has_new_timestamp && !fits_segment(grant, batch, write->position)) return TEXT("segment");
    stamp(p, batch, write, has_new_timestamp);
    return NULL;
}

static bool is_watched(PyObject *grant) {
    if (SLOT(SLOT(SLOT(grant, log), watch), _watchers) != Py_None) return true;
    PyObject *tables = SLOT(SLOT(grant, grants), watchers), *partition = SLOT(grant, partition);
    for (Py_ssize_t i = 0; !PyErr_Occurred() && i < PyTuple_Size(tables); i++)
        if (look_up(PyTuple_GetItem(tables, i), Py_NewRef(partition))) return true;
    return false;
}

static void put_result(Produce *p, int64_t index, PyObject *grant, const Batch *batch) {
    PyObject *partition = SLOT(grant, partition);
    if (!partition) return;
    put_int(&p->out, 4, index);
    if ((p->acks == -1 && !IS_TRUE(grant, is_only_replica)) || IS_TRUE(grant, syncs)) {
        long long required_offset = batch->base_offset + batch->count;
        append_new(SLOT(p->appended, waiting), Py_BuildValue("nOL", p->out.size, partition, required_offset));
    }
    if (batch->producer_id >= 0) PyList_Append(SLOT(p->appended, idempotent), partition);
    if (is_watched(grant)) PyList_Append(SLOT(p->appended, watched), partition);
    put_int(&p->out, 2, 0); /* no error */
    put_int(&p->out, 8, batch->base_offset);
    put_int(&p->out, 8, batch->attributes & LOG_APPEND_TIME ? batch->max_timestamp : -1);
    if (p->version >= FIRST_WITH_LOG_START) put_int(&p->out, 8, INT(SLOT(grant, log), log_start_offset));
    if (p->version >= FIRST_WITH_RECORD_ERRORS) {
        put_length(&p->out, 4, 0);
        put_length(&p->out, 2, -1); /* no error message */
    }
    put_no_tags(&p->out);
}

static Decline check_partition(Produce *p, PyObject *topic) {
    int64_t index = get_int(&p->in, 4);
    Cursor records = get_bytes(&p->in, get_length(&p->in, 4));
    get_no_tags(&p->in);
    if (p->in.failed) return TEXT("request");
    PyObject *grant = grant_of(p->grants, SLOT(topic, name), SLOT(topic, topic_id), index);
    if (!grant) return TEXT("partition");
    Batch *batch = &p->batches[p->count];
    Write *write = &p->writes[p->count++];
    *write = (Write){.grant = grant};
    Decline decline = check_batch(p, records, batch, write);
    if (!decline) put_result(p, index, grant, batch);
    return decline;
}

static bool make_room(Produce *p, int64_t count) {
    if (count <= p->capacity) return true;
    count += p->capacity;
    Batch *batches = PyMem_Realloc(p->batches, count * sizeof(Batch));
    if (batches) p->batches = batches;
    Write *writes = PyMem_Realloc(p->writes, count * sizeof(Write));
    if (writes) p->writes = writes;
    if (batches && writes) p->capacity = count;
    return (batches && writes) || PyErr_NoMemory();
}

static void drop_writes(Produce *p, Py_ssize_t kept) {
    while (p->count > kept) Py_DECREF(p->writes[--p->count].grant);
}

static Decline check_topic(Produce *p) {
    PyObject *topic = get_topic(&p->in, p->grants, p->version);
    int64_t count = get_length(&p->in, 4);
    if (count == 0) return TEXT("request");
    if (!topic) return TEXT("partition");
    if (!is_permitted(p->writable, SLOT(topic, name))) return TEXT("acl");
    if (p->count - p->first + count > INT(p->grants, appends_max) || !make_room(p, p->count + count))
        return TEXT("size");
    put_topic(&p->out, p->version >= FIRST_WITH_TOPIC_IDS ? SLOT(topic, topic_id) : SLOT(topic, name));
    put_length(&p->out, 4, count);
    Decline decline = NULL;
    while (count-- && !decline) decline = check_partition(p, topic);
    get_no_tags(&p->in);
    put_no_tags(&p->out);
    return decline;
}

static void get_transactional_id(Produce *p) {
    p->may_transact = false, p->transactional_producer = -1;
    Reader start = p->in;
    if (get_nullable_length(&p->in, 2) == -1) return;
    p->in = start;
    PyObject *id = p->transactional_id = get_text(&p->in);
    p->may_transact = id && (p->writable == Py_None || drop_is(CALL(p->context, "may_transact", "O", id), Py_True));
}

static Decline check_request(Produce *p) {
    get_transactional_id(p);
    p->acks = get_int(&p->in, 2);
    SET_INT(p->appended, acks, p->acks);
    SET_INT(p->appended, timeout_ms, get_int(&p->in, 4));
    int64_t count = get_length(&p->in, 4);
    if (count == 0 || p->acks < -1 || p->acks > 1) return TEXT("request");
    if ((p->bytes_left -= p->in.in.end - p->in.in.at) < 0) return TEXT("size");
    put_length(&p->out, 4, count);
    Decline decline = NULL;
    while (count-- && !decline) decline = check_topic(p);
    get_no_tags(&p->in);
    put_int(&p->out, 4, 0); /* no throttle time */
    put_no_tags(&p->out);
    return decline || is_finished(&p->in) ? decline : TEXT("request");
}

/* A new reference to the decline of a request, or to its `FirstBatches`, `Postponed` or `Appended`. */
static PyObject *prepare(Produce *p, PyObject *request) {
    Py_buffer frame;
    Py_ssize_t offset;
    p->summaries = Py_None;
    if (!PyArg_ParseTuple(request, "Oy*nO|O", &p->context, &frame, &offset, &p->writable, &p->summaries)) return NULL;
    p->frame = frame.buf;
    p->version = (int)INT(p->context, api_version);
    p->first = p->count;
    p->bytes_left = INT(p->grants, produce_bytes_max);
    p->in = reader_of(&frame, offset, p->version >= FIRST_FLEXIBLE);
    p->out.compact = p->in.compact;
    put_int(&p->out, 4, INT(p->context, correlation_id));
    put_no_tags(&p->out);
    ADD(p->grants, visit, 1);
    p->appended = new_instance(SLOT(p->grants, appended));
    SET(p->appended, waiting, PyList_New(0));
    SET(p->appended, idempotent, PyList_New(0));
    SET(p->appended, watched, PyList_New(0));
    Decline decline = PyErr_Occurred() ? NULL : check_request(p);
    PyObject *instead = decline ? decline : p->first_batches ? p->first_batches : p->postponed;
    if (!instead) SET(p->appended, response, take_bytes(&p->out));
    PyObject *result = PyErr_Occurred() ? NULL : Py_NewRef(instead ? instead : p->appended);
    if (instead) drop_writes(p, p->first);
    Py_XDECREF(p->appended);
    Py_CLEAR(p->first_batches);
    Py_CLEAR(p->postponed);
    Py_CLEAR(p->transactional_id);
    PyBuffer_Release(&frame); /* `request` keeps the memoryview, and so the bytes */
    return result;
}

static void note_appended(const Write *write, const Batch *batch) {
    PyObject *grant = write->grant, *partition = SLOT(grant, partition);
    begin_notes(grant);
    note_batch(grant, batch);
    bool syncs = IS_TRUE(grant, syncs);
    if (!write->is_followed || syncs) end_notes(grant, batch);
    if (!write->is_followed && !syncs && IS_TRUE(grant, is_only_replica) && !PyErr_Occurred())
        SET(partition, _high_watermark, Py_XNewRef(SLOT(SLOT(grant, log), log_end_offset_metadata)));
    count_traffic(grant, batch);
}

static PyObject *serve(Produce *p, PyObject *requests, PyObject *results) {
    for (Py_ssize_t i = 0; i < Py_MIN(PyTuple_Size(requests), JOINED_WRITES_MAX); i++) {
        if (!append_new(results, prepare(p, PyTuple_GetItem(requests, i)))) return NULL;
        if (p->count == p->first) break; /* Python takes it up before the next one */
    }
    if (!write_all(p->writes, p->count)) return PyErr_Occurred() ? NULL : Py_BuildValue("[O]", TEXT("storage"));
    for (Py_ssize_t i = 0; i < p->count; i++) note_appended(&p->writes[i], &p->batches[i]);
    return PyErr_Occurred() ? NULL : Py_NewRef(results);
}

/* produce(grants, requests, now_ms, admitted): the results of one or more requests from the start. All but the last
 * are appended. */
PyObject *produce(PyObject *, PyObject *args) {
    Produce p = {0};
    PyObject *requests;
    long long now_ms;
    if (!PyArg_ParseTuple(args, "OO!L|O!", &p.grants, &PyTuple_Type, &requests, &now_ms, &PyDict_Type, &p.admitted))
        return NULL;
    p.now_ms = now_ms;
    PyObject *results = PyList_New(0);
    PyObject *served = results && (p.last_writes = PyDict_New()) ? serve(&p, requests, results) : NULL;
    drop_writes(&p, 0);
    Py_XDECREF(results);
    Py_XDECREF(p.last_writes);
    PyMem_Free(p.batches);
    PyMem_Free(p.writes);
    PyMem_Free(p.out.bytes);
    return served;
}
