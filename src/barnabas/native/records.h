/* Reads one record of a batch. */
#pragma once
#include "speedups.h"

typedef struct {
    int64_t timestamp_delta, offset_delta, key_size, value_size;
    const uint8_t *timestamp_end, *key_end, *value_end;
} Record;

/* A length and that many bytes; a negative length is null. */
INLINE bool skip_field(Cursor *in, int64_t *size) {
    return read_varint(in, 32, size) && (*size < 0 || skip(in, *size));
}

INLINE bool read_record(Cursor *section, Record *record) {
    int64_t size, headers;
    if (!read_varint(section, 32, &size) || !skip(section, size)) return false;
    Cursor in = {section->at - size, section->at};
    if (!skip(&in, 1) /* attributes */ || !read_varint(&in, 64, &record->timestamp_delta)) return false;
    record->timestamp_end = in.at;
    if (!read_varint(&in, 32, &record->offset_delta) || !skip_field(&in, &record->key_size)) return false;
    record->key_end = in.at;
    if (!skip_field(&in, &record->value_size)) return false;
    record->value_end = in.at;
    if (!read_varint(&in, 32, &headers) || headers < 0) return false;
    while (headers--)
        if (!skip_field(&in, &size) || size < 0 || !skip_field(&in, &size)) return false;
    return in.at == in.end;
}

/* Raises barnabas.base.errors.DecodeError. */
static inline PyObject *malformed(const char *format, Py_ssize_t first, Py_ssize_t second) {
    PyObject *errors = PyImport_ImportModule("barnabas.base.errors");
    PyObject *type = errors ? PyObject_GetAttrString(errors, "DecodeError") : NULL;
    if (type) PyErr_Format(type, format, first, second);
    Py_XDECREF(type);
    Py_XDECREF(errors);
    return NULL;
}

#define MALFORMED_RECORD "record %zd of %zd is truncated or malformed"
#define BYTES_LEFT "%zd bytes are left after %zd records"
