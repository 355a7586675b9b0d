/* What every request passes through: its header, and the histograms of its durations. */
#include "fast_path.h"

enum { BUCKETS = 128 };

/* decode_header(flexible_from, RequestHeader, frame): None for a header that needs protocol/frames.py. */
PyObject *decode_header(PyObject *, PyObject *const *args, Py_ssize_t count) {
    Py_buffer frame;
    if (count != 3) return PyErr_Format(PyExc_TypeError, "decode_header takes 3 arguments");
    if (PyObject_GetBuffer(args[2], &frame, PyBUF_SIMPLE) < 0) return NULL;
    Reader r = reader_of(&frame, 0, false);
    int64_t api_key = get_int(&r, 2), version = get_int(&r, 2), correlation_id = get_int(&r, 4);
    PyObject *client_id = get_text(&r);
    PyObject *flexible_from = client_id ? look_up(args[0], PyLong_FromLongLong(api_key)) : NULL;
    r.compact = flexible_from && version >= as_int(flexible_from);
    get_no_tags(&r);
    Py_ssize_t body_offset = r.in.at - (const uint8_t *)frame.buf;
    PyBuffer_Release(&frame);
    if (!flexible_from || r.failed) {
        Py_XDECREF(client_id);
        return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
    }
    PyObject *fields[] = {PyLong_FromLongLong(api_key), PyLong_FromLongLong(version),
                          PyLong_FromLongLong(correlation_id), client_id, PyLong_FromSsize_t(body_offset)};
    return named_tuple(args[1], 5, fields);
}

/* The reference is bucket_of in base/durations.py. */
static void count_duration(PyObject *counts, int64_t duration_us) {
    int exponent = duration_us < 4 ? 0 : 61 - __builtin_clzll(duration_us);
    Py_ssize_t bucket = duration_us < 0 ? 0 : Py_MIN(4 * exponent + (duration_us >> exponent), BUCKETS - 1);
    PyObject *before = counts ? PyList_GetItem(counts, bucket) : NULL;
    PyObject *after = before ? PyLong_FromLongLong(as_int(before) + 1) : NULL;
    if (after) PyList_SetItem(counts, bucket, after);
}

PyObject *count_request(PyObject *, PyObject *const *args, Py_ssize_t count) {
    if (count != 5) return PyErr_Format(PyExc_TypeError, "count_request takes 5 arguments");
    PyObject *times = args[0];
    int64_t received = as_int(args[1]), parked = as_int(args[2]), responded = as_int(args[3]), sent = as_int(args[4]);
    if (parked >= 0) {
        count_duration(SLOT(SLOT(times, remote), counts), responded - parked);
        ADD(SLOT(times, remote), sum_us, responded - parked);
    }
    int64_t local_us = (parked >= 0 ? parked : responded) - received;
    count_duration(SLOT(times, total_counts), sent - received);
    count_duration(SLOT(times, local_counts), local_us);
    count_duration(SLOT(times, send_counts), sent - responded);
    ADD(times, local_us, local_us);
    ADD(times, send_us, sent - responded);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}
