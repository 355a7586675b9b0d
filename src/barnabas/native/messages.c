/* Decodes a message by following a plan that protocol/native_decoder.py derives from the catalogue.
 *
 * Most tagged fields and every kind of bad input are left to the generated Python decoder, so that errors are
 * worded in one place. The functions here signal that by returning NULL without an exception.
 */
#include "speedups.h"

/* The GIL is held throughout. Larger messages go to the Python decoder, which other threads can interrupt. */
#define ELEMENTS_MAX 20000

typedef struct {
    Cursor in;
    PyObject *frame; /* the memoryview that records are sliced from */
    const uint8_t *first;
    Py_ssize_t budget; /* array elements that may still be decoded */
    bool compact;
} Decoder;

static PyObject *decode_value(Decoder *d, PyObject *step);

/* A length or a count; -1 is null. */
static bool read_length(Decoder *d, int bytes, int64_t *length) {
    uint64_t raw;
    if (!d->compact) return read_int(&d->in, bytes, length);
    if (!read_uvarint(&d->in, 31, &raw)) return false;
    *length = (int64_t)raw - 1;
    return true;
}

static PyObject *decode_bytes(Decoder *d, bool is_text, bool nullable) {
    int64_t length;
    if (!read_length(d, is_text ? 2 : 4, &length)) return NULL;
    if (length == -1 && nullable) return Py_NewRef(Py_None);
    const uint8_t *start = d->in.at;
    if (!skip(&d->in, length)) return NULL;
    if (!is_text) return PySequence_GetSlice(d->frame, start - d->first, d->in.at - d->first);
    if (length > INT16_MAX) return NULL;
    PyObject *text = PyUnicode_DecodeUTF8((const char *)start, length, NULL);
    if (!text && PyErr_ExceptionMatches(PyExc_UnicodeDecodeError)) PyErr_Clear();
    return text;
}

static PyObject *decode_array(Decoder *d, PyObject *element, bool nullable) {
    int64_t count;
    if (!read_length(d, 4, &count)) return NULL;
    if (count == -1 && nullable) return Py_NewRef(Py_None);
    if (count < 0 || count > d->budget) return NULL;
    d->budget -= count;
    PyObject *list = PyList_New(0);
    while (list && count--)
        if (!append_new(list, decode_value(d, element))) Py_CLEAR(list);
    return list;
}

/* `layout` is (class, name, step, name, step, ...). */
static PyObject *decode_struct(Decoder *d, PyObject *layout) {
    PyObject *type = PyTuple_GetItem(layout, 0);
    PyObject *made = type && PyType_Check(type) ? PyType_GenericAlloc((PyTypeObject *)type, 0) : NULL;
    Py_ssize_t size = made ? PyTuple_Size(layout) : 0;
    for (Py_ssize_t i = 2; made && i < size; i += 2) {
        PyObject *value = decode_value(d, PyTuple_GetItem(layout, i));
        if (!value || PyObject_GenericSetAttr(made, PyTuple_GetItem(layout, i - 1), value) < 0) Py_CLEAR(made);
        Py_XDECREF(value);
    }
    return made;
}

/* A section of tagged fields that is empty or has only the one in `field`: (tag, step, step of its default). */
static PyObject *decode_tagged(Decoder *d, PyObject *field) {
    uint64_t count, tag, size;
    if (PyTuple_Size(field) != 3 || !read_uvarint(&d->in, 31, &count)) return NULL;
    if (count == 0) return decode_value(d, PyTuple_GetItem(field, 2));
    if (count > 1 || d->budget-- < 1 || !read_uvarint(&d->in, 31, &tag) || !read_uvarint(&d->in, 31, &size) ||
        (long)tag != PyLong_AsLong(PyTuple_GetItem(field, 0)))
        return NULL;
    const uint8_t *start = d->in.at;
    PyObject *value = decode_value(d, PyTuple_GetItem(field, 1));
    if ((uint64_t)(d->in.at - start) != size) Py_CLEAR(value);
    return value;
}

/* `step` is (kind, argument). */
static PyObject *decode_value(Decoder *d, PyObject *step) {
    PyObject *argument = PyTuple_GetItem(step, 1);
    if (!argument) return NULL;
    long kind = PyLong_AsLong(PyTuple_GetItem(step, 0));
    int64_t number;
    switch (kind) {
    case 1: case 2: case 4: case 8: /* an integer of that many bytes */
        return read_int(&d->in, (int)kind, &number) ? PyLong_FromLongLong(number) : NULL;
    case 16: /* uuid */
        return skip(&d->in, 16) ? PyBytes_FromStringAndSize((const char *)d->in.at - 16, 16) : NULL;
    case 's': case 'r': /* string, records */
        return decode_bytes(d, kind == 's', argument == Py_True);
    case '[': case '?': /* array, nullable array */
        return decode_array(d, argument, kind == '?');
    case '{': return decode_struct(d, argument);
    case 'T': return decode_tagged(d, argument);
    case '=': return Py_NewRef(argument);           /* a constant default */
    case '(': return PyObject_CallNoArgs(argument); /* a mutable default */
    case 't':                                       /* an empty section of tagged fields */
        return read_int(&d->in, 1, &number) && number == 0 ? Py_NewRef(Py_None) : NULL;
    default: return NULL;
    }
}

PyObject *decode_message(PyObject *, PyObject *args) {
    PyObject *plan, *reference, *frame;
    Py_ssize_t position, budget;
    int compact;
    Py_buffer view;
    if (!PyArg_ParseTuple(args, "OpOOnn", &plan, &compact, &reference, &frame, &position, &budget) ||
        PyObject_GetBuffer(frame, &view, PyBUF_SIMPLE) < 0)
        return NULL;
    const uint8_t *first = view.buf;
    Decoder d = {{first, first + view.len}, frame, first, Py_MIN(budget, ELEMENTS_MAX), compact};
    PyObject *message = skip(&d.in, position) ? decode_value(&d, plan) : NULL;
    Py_ssize_t end = d.in.at - first;
    PyBuffer_Release(&view);
    if (message) return Py_BuildValue("Nn", message, end);
    return PyErr_Occurred() ? NULL : PyObject_CallFunction(reference, "Onn", frame, position, budget);
}
