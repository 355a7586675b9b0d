/* The records of a batch: validation for Produce, and keys for compaction. */
#include "speedups.h"

/* A smaller walk ends sooner than the GIL would change hands. */
#define RELEASE_GIL_BYTES (256 * 1024)

typedef struct {
    int64_t timestamp_delta, offset_delta, key_size, value_size;
    const uint8_t *key_end;
} Record;

/* A length and that many bytes; a negative length is null. */
INLINE bool skip_field(Cursor *in, int64_t *size) {
    return read_varint(in, 32, size) && (*size < 0 || skip(in, *size));
}

INLINE bool read_record(Cursor *section, Record *record) {
    int64_t size, headers;
    if (!read_varint(section, 32, &size) || !skip(section, size)) return false;
    Cursor in = {section->at - size, section->at};
    if (!skip(&in, 1) /* attributes */ || !read_varint(&in, 64, &record->timestamp_delta) ||
        !read_varint(&in, 32, &record->offset_delta) || !skip_field(&in, &record->key_size))
        return false;
    record->key_end = in.at;
    if (!skip_field(&in, &record->value_size) || !read_varint(&in, 32, &headers) || headers < 0) return false;
    while (headers--)
        if (!skip_field(&in, &size) || size < 0 || !skip_field(&in, &size)) return false;
    return in.at == in.end;
}

/* Raises barnabas.base.errors.DecodeError. */
static PyObject *malformed(const char *format, Py_ssize_t first, Py_ssize_t second) {
    PyObject *errors = PyImport_ImportModule("barnabas.base.errors");
    PyObject *type = errors ? PyObject_GetAttrString(errors, "DecodeError") : NULL;
    if (type) PyErr_Format(type, format, first, second);
    Py_XDECREF(type);
    Py_XDECREF(errors);
    return NULL;
}

Py_ssize_t summarize_records(Cursor *in, Py_ssize_t count, RecordSummary *summary) {
    RecordSummary found = {INT64_MIN, INT64_MAX, -1, -1};
    Cursor section = *in;
    Py_ssize_t index = 0;
    for (Record record; index < count && read_record(&section, &record); index++) {
        if (record.timestamp_delta > found.highest) found.highest = record.timestamp_delta;
        if (record.timestamp_delta < found.lowest) found.lowest = record.timestamp_delta;
        if (record.key_size < 0 && found.keyless < 0) found.keyless = index;
        if (record.offset_delta != index && found.misplaced < 0) found.misplaced = index;
    }
    *in = section;
    *summary = found;
    return index;
}

PyObject *walk_records(PyObject *Py_UNUSED(module), PyObject *args) {
    Py_buffer view;
    Py_ssize_t count;
    if (!PyArg_ParseTuple(args, "y*n", &view, &count)) return NULL;
    Cursor in = {view.buf, (const uint8_t *)view.buf + view.len};
    RecordSummary summary;
    PyThreadState *thread = view.len >= RELEASE_GIL_BYTES ? PyEval_SaveThread() : NULL;
    Py_ssize_t index = summarize_records(&in, count, &summary);
    if (thread) PyEval_RestoreThread(thread);
    Py_ssize_t left = in.end - in.at;
    PyBuffer_Release(&view);
    if (index < count) return malformed("record %zd of %zd is truncated or malformed", index, count);
    if (left || count < 1) return malformed("%zd bytes are left after %zd records", left, count);
    return Py_BuildValue("LLnn", summary.highest, summary.lowest, summary.keyless, summary.misplaced);
}

static PyObject *key_of(const Record *record) {
    if (record->key_size < 0) return Py_NewRef(Py_None);
    return PyBytes_FromStringAndSize((const char *)record->key_end - record->key_size, record->key_size);
}

PyObject *locate_records(PyObject *Py_UNUSED(module), PyObject *args) {
    Py_buffer view;
    Py_ssize_t position, count;
    int wants_keys;
    if (!PyArg_ParseTuple(args, "y*nnp", &view, &position, &count, &wants_keys)) return NULL;
    const uint8_t *first = view.buf;
    Cursor in = {first, first + view.len};
    if (!skip(&in, position)) in.at = in.end;
    PyObject *starts, *deltas, *keys, *valueless, *result = Py_BuildValue("[n][][][]", position);
    bool ok = result && PyArg_ParseTuple(result, "OOOO", &starts, &deltas, &keys, &valueless);
    for (Py_ssize_t index = 0; ok && index < count; index++) {
        Record record;
        if (!(ok = read_record(&in, &record))) {
            malformed("record %zd of %zd is truncated or malformed", index, count);
            break;
        }
        ok = append_new(starts, PyLong_FromSsize_t(in.at - first)) &&
             append_new(deltas, PyLong_FromLongLong(record.offset_delta)) &&
             append_new(keys, wants_keys ? key_of(&record) : Py_NewRef(Py_None)) &&
             (record.value_size >= 0 || append_new(valueless, PyLong_FromSsize_t(index)));
    }
    PyBuffer_Release(&view);
    if (!ok) Py_CLEAR(result);
    return result;
}
