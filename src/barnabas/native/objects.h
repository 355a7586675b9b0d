/* Access to the broker's Python objects from the fast path. slots.toml lists every slot and method that is used.
 *
 * The first exception is kept: every helper accepts NULL and then returns NULL or -1. A caller therefore checks
 * PyErr_Occurred once, before it changes anything.
 */
#pragma once
#include "speedups.h"

/* Where a class keeps one of its __slots__. Each use of SLOT has its own. */
typedef struct {
    PyTypeObject *owner;
    Py_ssize_t offset;
} SlotCache;

PyObject **find_slot(PyObject *object, const char *name, SlotCache *cache);
__attribute__((cold)) PyObject *unset_slot(const char *name);

INLINE PyObject **slot_address(PyObject *object, const char *name, SlotCache *cache) {
    /* In the limited API, Py_TYPE is a function call. */
    if (__builtin_expect(object && object->ob_type == cache->owner, true))
        return (PyObject **)((char *)object + cache->offset);
    return find_slot(object, name, cache);
}

INLINE PyObject *slot_value(PyObject **address, const char *name) {
    if (!address) return NULL;
    return *address ? *address : unset_slot(name);
}

/* Consumes `value`. */
INLINE void store(PyObject **address, PyObject *value) {
    PyObject *dropped = value;
    if (address && value) {
        dropped = *address;
        *address = value;
    }
    Py_XDECREF(dropped);
}

INLINE int64_t as_int(PyObject *number) {
    if (!number) return -1;
    return sizeof(long) == 8 ? PyLong_AsLong(number) : PyLong_AsLongLong(number); /* the first is faster */
}

static inline void increase(PyObject **address, const char *name, int64_t amount) {
    store(address, PyLong_FromLongLong((int64_t)((uint64_t)as_int(slot_value(address, name)) + amount)));
}

#define ADDRESS(object, name) __extension__({ static SlotCache cache; slot_address(object, #name, &cache); })

/* A borrowed reference, which a call of Python code may invalidate. */
#define SLOT(object, name) slot_value(ADDRESS(object, name), #name)
#define INT(object, name) as_int(SLOT(object, name))
#define IS_TRUE(object, name) (SLOT(object, name) == Py_True)
#define SET(object, name, new_reference) store(ADDRESS(object, name), new_reference)
#define SET_INT(object, name, value) SET(object, name, PyLong_FromLongLong(value))
#define ADD(object, name, amount) increase(ADDRESS(object, name), #name, amount)

/* An interned string, borrowed. None if there is no memory for it, so that it is never mistaken for success. */
#define TEXT(text) __extension__({ \
    static PyObject *interned; \
    interned || (interned = PyUnicode_InternFromString(text)) ? interned : Py_None; })

/* Why a request is left to Python: a member of `Decline` in replica/grants.py. NULL if it is not. */
typedef PyObject *Decline;

/* A new reference to the result of a method. The arguments are those of PyObject_CallMethod, which would create the
 * name at every call, and so miss the interpreter's cache of methods. */
#define CALL(object, name, ...) __extension__({ \
    PyObject *receiver = object, *method_name = TEXT(name); \
    PyObject *method = !receiver || PyErr_Occurred() ? NULL : PyObject_GetAttr(receiver, method_name); \
    PyObject *returned = method ? PyObject_CallFunction(method, __VA_ARGS__) : NULL; \
    Py_XDECREF(method); \
    returned; })

/* Drops a new reference and returns whether it was this object. */
static inline bool drop_is(PyObject *result, PyObject *expected) {
    bool is_same = result == expected;
    Py_XDECREF(result);
    return is_same;
}

/* A borrowed value of a dict, or NULL. Consumes `key`. */
static inline PyObject *look_up(PyObject *dict, PyObject *key) {
    PyObject *value = dict && key ? PyDict_GetItemWithError(dict, key) : NULL;
    Py_XDECREF(key);
    return value;
}

static inline int64_t field_of(PyObject *tuple, Py_ssize_t index) {
    return tuple ? as_int(PyTuple_GetItem(tuple, index)) : -1;
}

/* A LogOffsetMetadata. */
typedef struct {
    int64_t offset, segment, position;
} Position;

static inline Position position_of(PyObject *metadata) {
    return (Position){field_of(metadata, 0), field_of(metadata, 1), field_of(metadata, 2)};
}

/* An instance whose slots are all unset. */
static inline PyObject *new_instance(PyObject *type) {
    return type && PyType_Check(type) ? PyType_GenericAlloc((PyTypeObject *)type, 0) : NULL;
}

/* A new named tuple. Consumes the fields. */
PyObject *named_tuple(PyObject *type, Py_ssize_t count, PyObject *const *fields);

/* A new named tuple of integers, of the same class as `model`. */
PyObject *tuple_like(PyObject *model, Py_ssize_t count, const int64_t *values);

/* Calls `sequence.append(item)`, and consumes `item`. */
void push(PyObject *sequence, PyObject *item);

/* A new reference to the result of `function(argument)`. Consumes `argument`. */
PyObject *call_with(PyObject *function, PyObject *argument);

static inline PyObject *view_of(const uint8_t *bytes, int64_t size) {
    return PyMemoryView_FromMemory((char *)bytes, size, PyBUF_READ);
}
