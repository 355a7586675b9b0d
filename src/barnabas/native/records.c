/* The records of a batch: validation for Produce, and the searches by time and by key. */
#include "records.h"

/* A smaller walk ends sooner than the GIL would change hands. */
#define RELEASE_GIL_BYTES (256 * 1024)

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

PyObject *walk_records(PyObject *, PyObject *args) {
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
    if (index < count) return malformed(MALFORMED_RECORD, index, count);
    if (left || count < 1) return malformed(BYTES_LEFT, left, count);
    return Py_BuildValue("LLnn", summary.highest, summary.lowest, summary.keyless, summary.misplaced);
}

PyObject *find_record(PyObject *, PyObject *args) {
    Py_buffer view;
    Py_ssize_t count, index = 0;
    long long base_timestamp, timestamp_min, delta_min, timestamp = 0;
    if (!PyArg_ParseTuple(args, "y*nLLL", &view, &count, &base_timestamp, &timestamp_min, &delta_min)) return NULL;
    Cursor in = {view.buf, (const uint8_t *)view.buf + view.len};
    Record record = {0};
    bool is_found = false;
    PyThreadState *thread = view.len >= RELEASE_GIL_BYTES ? PyEval_SaveThread() : NULL;
    for (; !is_found && index < count && read_record(&in, &record); index++) {
        timestamp = (int64_t)((uint64_t)base_timestamp + (uint64_t)record.timestamp_delta);
        is_found = timestamp >= timestamp_min && record.offset_delta >= delta_min;
    }
    if (thread) PyEval_RestoreThread(thread);
    Py_ssize_t end = in.at - (const uint8_t *)view.buf;
    PyBuffer_Release(&view);
    if (is_found) return Py_BuildValue("LLn", timestamp, (long long)record.offset_delta, end);
    return index < count ? malformed(MALFORMED_RECORD, index, count) : Py_NewRef(Py_None);
}

PyObject *may_have_key(PyObject *, PyObject *args) {
    Py_buffer view, key;
    Py_ssize_t suffix_bytes;
    if (!PyArg_ParseTuple(args, "y*y*n", &view, &key, &suffix_bytes)) return NULL;
    Py_ssize_t key_bytes = key.len;
    Cursor in = {view.buf, (const uint8_t *)view.buf + view.len};
    bool may_have = false;
    for (Record record; !may_have && in.at < in.end;) {
        if (!read_record(&in, &record)) may_have = true;
        else if (record.key_size == key_bytes || (record.key_size > key_bytes && record.key_size - key_bytes == suffix_bytes))
            may_have = memcmp(record.key_end - record.key_size, key.buf, (size_t)key_bytes) == 0;
    }
    PyBuffer_Release(&key);
    PyBuffer_Release(&view);
    return PyBool_FromLong(may_have);
}

PyObject *may_start_with_zero(PyObject *, PyObject *args) {
    Py_buffer view;
    int in_values;
    if (!PyArg_ParseTuple(args, "y*p", &view, &in_values)) return NULL;
    Cursor in = {view.buf, (const uint8_t *)view.buf + view.len};
    bool may_start = false;
    for (Record record; !may_start && in.at < in.end;) {
        if (!read_record(&in, &record)) may_start = true;
        else if (in_values) may_start = record.value_size > 0 && !record.value_end[-record.value_size];
        else may_start = record.key_size > 0 && !record.key_end[-record.key_size];
    }
    PyBuffer_Release(&view);
    return PyBool_FromLong(may_start);
}
