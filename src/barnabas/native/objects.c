/* The less common cases of objects.h. */
#include "objects.h"

#include <string.h>

static bool fill_cache(PyTypeObject *type, const char *name, SlotCache *cache) {
    for (; type; type = PyType_GetSlot(type, Py_tp_base)) {
        for (PyMemberDef *member = PyType_GetSlot(type, Py_tp_members); member && member->name; member++) {
            if (member->type != Py_T_OBJECT_EX || strcmp(member->name, name) != 0) continue;
            /* The reference keeps another class from getting this address. */
            PyTypeObject *previous = cache->owner;
            *cache = (SlotCache){(PyTypeObject *)Py_NewRef((PyObject *)type), member->offset};
            Py_XDECREF((PyObject *)previous);
            return true;
        }
    }
    return false;
}

PyObject **find_slot(PyObject *object, const char *name, SlotCache *cache) {
    if (object) {
        PyTypeObject *type = Py_TYPE(object);
        if ((cache->owner && PyType_IsSubtype(type, cache->owner)) || fill_cache(type, name, cache))
            return (PyObject **)((char *)object + cache->offset);
    }
    unset_slot(name);
    return NULL;
}

PyObject *unset_slot(const char *name) {
    return PyErr_Occurred() ? NULL : PyErr_Format(PyExc_AttributeError, "the fast path needs the slot %s", name);
}

PyObject *named_tuple(PyObject *type, Py_ssize_t count, PyObject *const *fields) {
    PyObject *plain = PyErr_Occurred() ? NULL : PyTuple_New(count);
    for (Py_ssize_t i = 0; i < count; i++) {
        if (plain) PyTuple_SetItem(plain, i, fields[i]);
        else Py_XDECREF(fields[i]);
    }
    if (plain && !(PyType_Check(type) && PyType_FastSubclass((PyTypeObject *)type, Py_TPFLAGS_TUPLE_SUBCLASS)))
        PyErr_Format(PyExc_TypeError, "%R is not a named tuple", type);
    PyObject *arguments = PyErr_Occurred() ? NULL : PyTuple_Pack(1, plain);
    newfunc make = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
    PyObject *made = arguments ? make((PyTypeObject *)type, arguments, NULL) : NULL;
    Py_XDECREF(arguments);
    Py_XDECREF(plain);
    return made;
}

PyObject *tuple_like(PyObject *model, Py_ssize_t count, const int64_t *values) {
    if (PyErr_Occurred()) return NULL;
    PyObject *fields[count];
    for (Py_ssize_t i = 0; i < count; i++) fields[i] = PyLong_FromLongLong(values[i]);
    return named_tuple((PyObject *)Py_TYPE(model), count, fields);
}

void push(PyObject *sequence, PyObject *item) {
    PyObject *name = TEXT("append");
    if (!PyErr_Occurred()) Py_XDECREF(PyObject_CallMethodObjArgs(sequence, name, item, NULL));
    Py_XDECREF(item);
}

PyObject *call_with(PyObject *function, PyObject *argument) {
    PyObject *result = PyErr_Occurred() ? NULL : PyObject_CallFunctionObjArgs(function, argument, NULL);
    Py_XDECREF(argument);
    return result;
}
