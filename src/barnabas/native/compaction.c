/* The work that compaction does for each record. storage/compaction/record_work.py describes each function. */
#include "fast_path.h"
#include "records.h"

enum { STAYS, GOES, TOMBSTONE, KEYLESS };
enum { HASH_BYTES = 16, SLOT_BYTES = 24, RECORD_BYTES_MIN = 7 };

/* In a larger batch, the cost of Python for the batch is small beside that of its records. */
enum { PLAIN_RECORDS_MAX = 32 };

/* The records of one batch, and the offset of the latest one that was read. */
typedef struct {
    Cursor in;
    Py_ssize_t count, last_delta, index;
    uint64_t base_offset, offset;
    int64_t delta;
    Record record;
} Records;

/* The table of keys, and how they are hashed. */
typedef struct {
    Py_buffer table;
    PyObject *hash, *seed;
} Keys;

static Cursor bytes_from(const Py_buffer *buffer, Py_ssize_t start) {
    const uint8_t *first = buffer->buf;
    return (Cursor){first + Py_MIN((size_t)start, (size_t)buffer->len), first + buffer->len};
}

static bool begin(Records *records, Cursor section) {
    Py_ssize_t size = section.end - section.at;
    records->in = section;
    records->index = 0;
    records->delta = -1;
    if (records->count >= 0 && records->count <= size / RECORD_BYTES_MIN) return true;
    return malformed("%zd records cannot fit into %zd bytes", records->count, size);
}

INLINE bool read_next(Records *records) {
    if (!read_record(&records->in, &records->record)) return malformed(MALFORMED_RECORD, records->index, records->count);
    int64_t delta = records->count - 1 == records->last_delta ? records->index : records->record.offset_delta;
    if (delta <= records->delta || delta > records->last_delta)
        return malformed("the offset of record %zd of %zd is out of order", records->index, records->count);
    records->delta = delta;
    records->offset = records->base_offset + delta;
    return true;
}

static bool finish(const Records *records) {
    Py_ssize_t left = records->in.end - records->in.at;
    return !left || malformed(BYTES_LEFT, left, records->count);
}

INLINE uint64_t read_unsigned(const uint8_t *bytes) {
    uint64_t value;
    memcpy(&value, bytes, sizeof value);
    return big_endian(value);
}

static bool hash_key(const Record *record, PyObject *hash, PyObject *seed, uint8_t digest[HASH_BYTES]) {
    PyObject *key = PyBytes_FromStringAndSize((const char *)record->key_end - record->key_size, record->key_size);
    PyObject *result = key ? PyObject_CallFunctionObjArgs(hash, key, seed, NULL) : NULL;
    bool ok = result && PyBytes_Check(result) && PyBytes_Size(result) == HASH_BYTES;
    if (ok) memcpy(digest, PyBytes_AsString(result), HASH_BYTES);
    else if (result) PyErr_SetString(PyExc_ValueError, "a key's hash must have 16 bytes");
    Py_XDECREF(key);
    Py_XDECREF(result);
    return ok;
}

/* Returns the slot that has a hash, or else the free slot for it. */
static uint8_t *slot_of(const Py_buffer *table, const uint8_t digest[HASH_BYTES]) {
    size_t slots = table->len / SLOT_BYTES, number = slots ? read_unsigned(digest) % slots : 0;
    for (size_t tried = 0; tried < slots; tried++) {
        uint8_t *slot = (uint8_t *)table->buf + number * SLOT_BYTES;
        if (!read_unsigned(slot + HASH_BYTES) || !memcmp(slot, digest, HASH_BYTES)) return slot;
        number = number + 1 < slots ? number + 1 : 0;
    }
    PyErr_SetString(PyExc_ValueError, "the table has no free slot");
    return NULL;
}

INLINE void mark(const Py_buffer *verdicts, uint64_t index, uint8_t verdict) {
    if (index < (uint64_t)verdicts->len) ((uint8_t *)verdicts->buf)[index] = verdict;
}

/* The slot for the key of the latest record that was read. NULL after an exception. */
INLINE uint8_t *slot_of_key(const Records *records, const Keys *keys, uint8_t digest[HASH_BYTES]) {
    return hash_key(&records->record, keys->hash, keys->seed, digest) ? slot_of(&keys->table, digest) : NULL;
}

typedef struct {
    Keys keys;
    Py_buffer verdicts;
    Py_ssize_t room, added;
    unsigned long long first_offset, end_offset;
} Mapping;

static bool map_records(Records *records, Mapping *m) {
    for (; records->index < records->count; records->index++) {
        uint8_t digest[HASH_BYTES], *slot;
        if (!read_next(records)) return false;
        if (records->offset < m->first_offset) continue;
        if (records->record.key_size < 0) {
            mark(&m->verdicts, records->offset - m->first_offset, KEYLESS);
            continue;
        }
        if (m->added >= m->room) return true;
        if (!(slot = slot_of_key(records, &m->keys, digest))) return false;
        uint64_t earlier_end = read_unsigned(slot + HASH_BYTES);
        if (earlier_end) mark(&m->verdicts, earlier_end - 1 - m->first_offset, GOES);
        else m->added++;
        m->end_offset = records->offset + 1;
        memcpy(slot, digest, HASH_BYTES);
        write_int(slot + HASH_BYTES, 8, m->end_offset);
        mark(&m->verdicts, records->offset - m->first_offset, records->record.value_size < 0 ? TOMBSTONE : STAYS);
    }
    return finish(records);
}

PyObject *map_keys(PyObject *, PyObject *args) {
    Py_buffer section;
    Records records;
    Mapping m = {0};
    unsigned long long base_offset;
    if (!PyArg_ParseTuple(args, "y*nKnw*OOnw*K", &section, &records.count, &base_offset, &records.last_delta,
                          &m.keys.table, &m.keys.hash, &m.keys.seed, &m.room, &m.verdicts, &m.first_offset))
        return NULL;
    records.base_offset = base_offset;
    bool ok = begin(&records, bytes_from(&section, 0)) && map_records(&records, &m);
    PyBuffer_Release(&section);
    PyBuffer_Release(&m.keys.table);
    PyBuffer_Release(&m.verdicts);
    return ok ? Py_BuildValue("nnK", records.index, m.added, m.end_offset) : NULL;
}

/* Begins the records of the batch at `in`, if that is plain. False if it is not, or after an exception. */
static bool begin_plain(Cursor in, Batch *batch, Records *records) {
    if (!read_batch(&in, batch) || batch->attributes & ~LOG_APPEND_TIME || batch->base_offset < 0 ||
        batch->base_offset > INT64_MAX - batch->last_delta || batch->count < 1 || batch->count > PLAIN_RECORDS_MAX)
        return false;
    *records = (Records){.count = batch->count, .last_delta = batch->last_delta, .base_offset = batch->base_offset};
    return begin(records, (Cursor){batch->bytes.at + BATCH_HEADER_BYTES, batch->bytes.end});
}

PyObject *map_plain_batches(PyObject *, PyObject *args) {
    Py_buffer piece;
    Py_ssize_t position, count = 0;
    long long last_offset = -1;
    Mapping m = {0};
    if (!PyArg_ParseTuple(args, "y*nw*OOnw*K", &piece, &position, &m.keys.table, &m.keys.hash, &m.keys.seed, &m.room,
                          &m.verdicts, &m.first_offset))
        return NULL;
    Batch batch;
    Records records;
    while (begin_plain(bytes_from(&piece, position), &batch, &records) && records.base_offset >= m.first_offset &&
           batch.count <= m.room - m.added && map_records(&records, &m)) {
        position += batch.size;
        count += batch.count;
        last_offset = batch.base_offset + batch.last_delta;
    }
    PyBuffer_Release(&piece);
    PyBuffer_Release(&m.keys.table);
    PyBuffer_Release(&m.verdicts);
    return PyErr_Occurred() ? NULL : Py_BuildValue("nnnL", position, count, m.added, last_offset);
}

PyObject *move_keys(PyObject *, PyObject *args) {
    Py_buffer old, table;
    if (!PyArg_ParseTuple(args, "y*w*", &old, &table)) return NULL;
    for (Py_ssize_t at = 0; at + SLOT_BYTES <= old.len; at += SLOT_BYTES) {
        const uint8_t *entry = (const uint8_t *)old.buf + at;
        if (!read_unsigned(entry + HASH_BYTES)) continue;
        uint8_t *slot = slot_of(&table, entry);
        if (!slot) break;
        memmove(slot, entry, SLOT_BYTES);
    }
    PyBuffer_Release(&old);
    PyBuffer_Release(&table);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

/* Fills `verdicts`, which has room for all the records. */
static bool judge(Records *records, const Keys *keys, uint64_t end_offset, bool tombstones_stay, char *verdicts) {
    for (; records->index < records->count; records->index++) {
        uint8_t digest[HASH_BYTES], *slot;
        if (!read_next(records)) return false;
        char verdict = records->record.value_size < 0 ? TOMBSTONE : STAYS;
        if (records->offset < end_offset) {
            if (records->record.key_size < 0) verdict = KEYLESS;
            else if (verdict == TOMBSTONE && !tombstones_stay) verdict = GOES;
            else if (!(slot = slot_of_key(records, keys, digest))) return false;
            else if (read_unsigned(slot + HASH_BYTES) > records->offset + 1) verdict = GOES;
        }
        verdicts[records->index] = verdict;
    }
    return finish(records);
}

PyObject *judge_records(PyObject *, PyObject *args) {
    Py_buffer section;
    Keys keys;
    Records records;
    unsigned long long base_offset, end_offset;
    int tombstones_stay;
    if (!PyArg_ParseTuple(args, "y*nKny*OOKp", &section, &records.count, &base_offset, &records.last_delta, &keys.table,
                          &keys.hash, &keys.seed, &end_offset, &tombstones_stay))
        return NULL;
    records.base_offset = base_offset;
    bool has_begun = begin(&records, bytes_from(&section, 0));
    PyObject *result = has_begun ? PyByteArray_FromStringAndSize(NULL, records.count) : NULL;
    if (result && !judge(&records, &keys, end_offset, tombstones_stay, PyByteArray_AsString(result))) Py_CLEAR(result);
    PyBuffer_Release(&section);
    PyBuffer_Release(&keys.table);
    return result;
}

/* Whether a set has an offset. True after an exception. */
static bool has_offset(PyObject *set, int64_t offset) {
    PyObject *number = PyLong_FromLongLong(offset);
    int found = number ? PySet_Contains(set, number) : -1;
    Py_XDECREF(number);
    return found;
}

PyObject *filter_plain_batches(PyObject *, PyObject *args) {
    Py_buffer piece;
    Keys keys;
    Py_ssize_t position, records_read = 0, records_kept = 0, dropped = 0;
    unsigned long long end_offset;
    PyObject *needed_offsets, *kept;
    if (!PyArg_ParseTuple(args, "y*ny*OOKOO!", &piece, &position, &keys.table, &keys.hash, &keys.seed, &end_offset,
                          &needed_offsets, &PyList_Type, &kept))
        return NULL;
    Batch batch;
    Records records;
    char verdicts[PLAIN_RECORDS_MAX];
    while (begin_plain(bytes_from(&piece, position), &batch, &records) &&
           judge(&records, &keys, end_offset, true, verdicts) && !memcmp(verdicts, verdicts + 1, batch.count - 1)) {
        long long last_offset = batch.base_offset + batch.last_delta, max_timestamp = batch.max_timestamp;
        if (verdicts[0] == STAYS) {
            PyObject *content = PyBytes_FromStringAndSize((const char *)batch.bytes.at, batch.size);
            if (!append_new(kept, Py_BuildValue("NLL", content, last_offset, max_timestamp))) break;
            records_kept += batch.count;
        } else if (verdicts[0] == GOES && !has_offset(needed_offsets, last_offset)) {
            dropped++;
        } else {
            break;
        }
        position += batch.size;
        records_read += batch.count;
    }
    PyBuffer_Release(&piece);
    PyBuffer_Release(&keys.table);
    return PyErr_Occurred() ? NULL : Py_BuildValue("nnnn", position, records_read, records_kept, dropped);
}

INLINE uint64_t zigzag(int64_t value) { return ((uint64_t)value << 1) ^ (value < 0 ? UINT64_MAX : 0); }

INLINE int uvarint_bytes(uint64_t value) {
    int size = 1;
    while (value >>= 7) size++;
    return size;
}

PyObject *keep_records(PyObject *, PyObject *args) {
    Py_buffer section, verdicts;
    long long old_base, highest = -1;
    PyObject *given_time, *given_base;
    if (!PyArg_ParseTuple(args, "y*y*LOO", &section, &verdicts, &old_base, &given_time, &given_base)) return NULL;
    bool has_append_time = given_time != Py_None, has_base = given_base != Py_None;
    long long append_time = has_append_time ? PyLong_AsLongLong(given_time) : 0;
    long long base = has_base && !PyErr_Occurred() ? PyLong_AsLongLong(given_base) : -1;
    Records records = {.in = {section.buf, (const uint8_t *)section.buf + section.len}, .count = verdicts.len};
    Writer out = {.failed = PyErr_Occurred()};
    if (!out.failed) grow(&out, section.len / 2); /* which reserves twice that */
    for (Py_ssize_t index = 0; !out.failed && index < records.count; index++) {
        Record record;
        uint8_t verdict = ((const uint8_t *)verdicts.buf)[index];
        if (!read_record(&records.in, &record)) {
            malformed(MALFORMED_RECORD, index, records.count);
            out.failed = true;
        } else if (verdict == STAYS || verdict == TOMBSTONE) {
            int64_t timestamp = (int64_t)((uint64_t)old_base + (uint64_t)record.timestamp_delta);
            if (has_append_time) timestamp = append_time;
            if (!has_base) base = timestamp, has_base = true;
            if (timestamp > highest) highest = timestamp;
            uint64_t delta = zigzag((int64_t)((uint64_t)timestamp - (uint64_t)base));
            Py_ssize_t rest = records.in.at - record.timestamp_end;
            put_uvarint(&out, zigzag(1 + uvarint_bytes(delta) + rest));
            put_int(&out, 1, 0); /* attributes */
            put_uvarint(&out, delta);
            put(&out, record.timestamp_end, rest);
        }
    }
    PyObject *copied = !out.failed && finish(&records) ? take_bytes(&out) : NULL;
    PyMem_Free(out.bytes);
    PyBuffer_Release(&section);
    PyBuffer_Release(&verdicts);
    return copied ? Py_BuildValue("NLL", copied, base, has_append_time ? append_time : highest) : NULL;
}
