/* Reads and writes of segment files. Whatever is not one complete system call is left to system/disk.py, which
 * handles short writes, descriptor shortages, Windows and simulated disks. */
#include "fast_path.h"

#ifndef _WIN32
#include <sys/uio.h>
#include <unistd.h>
#endif

/* macOS has it since version 11, and its compilers name the oldest version that a build must run on. */
#if defined(__APPLE__) ? __ENVIRONMENT_MAC_OS_X_VERSION_MIN_REQUIRED__ >= 110000 : !defined(_WIN32)
#define HAS_PWRITEV
#endif

/* Copying this much costs less than the kernel's handling of several buffers. */
enum { COPY_BYTES_MAX = 4096 };

/* The segment's OsFile, borrowed; NULL if it is closed or of another class. */
static PyObject *open_file(PyObject *segment) {
    PyObject *leased = SLOT(segment, _leased);
    if (!leased || leased == Py_None || !IS_TRUE(leased, is_plain)) return NULL;
    Py_XDECREF(call_with(SLOT(SLOT(segment, _cache), used), Py_NewRef(segment)));
    return SLOT(SLOT(segment, _leased), file);
}

/* A new reference, which keeps other threads from closing the descriptor; NULL while the file is suspended. */
static PyObject *descriptor_of(PyObject *file) {
    PyObject *descriptor = file ? SLOT(SLOT(file, _entry), descriptor) : NULL;
    return descriptor && descriptor != Py_None ? Py_NewRef(descriptor) : NULL;
}

/* The bytes of a write and of the previous ones to its segment, in order. */
typedef struct {
    Cursor parts[2 * JOINED_WRITES_MAX];
    int count;
    int64_t position, size;
} Joined;

static void join(Joined *joined, Write *write) {
    if (write->follows) join(joined, previous_write(write));
    else joined->position = write->position, joined->count = 0, joined->size = 0;
    joined->parts[joined->count++] = (Cursor){write->prefix, write->prefix + write->prefix_size};
    joined->parts[joined->count++] = write->body;
    joined->size += write->prefix_size + (write->body.end - write->body.at);
}

static bool write_natively(Write *write) {
#ifdef HAS_PWRITEV
    if (write->fd < 0) return false;
    Joined joined;
    join(&joined, write);
    struct iovec parts[2 * JOINED_WRITES_MAX];
    for (int i = 0; i < joined.count; i++)
        parts[i] = (struct iovec){(void *)joined.parts[i].at, joined.parts[i].end - joined.parts[i].at};
    if (joined.size > COPY_BYTES_MAX) return pwritev(write->fd, parts, joined.count, joined.position) == joined.size;
    uint8_t copy[COPY_BYTES_MAX], *end = copy;
    for (int i = 0; i < joined.count; end += parts[i++].iov_len) memcpy(end, parts[i].iov_base, parts[i].iov_len);
    return pwrite(write->fd, copy, joined.size, joined.position) == joined.size;
#else
    return (void)write, false;
#endif
}

/* Returns None or the OSError, as a new reference. */
static PyObject *write_in_python(Write *write) {
    Joined joined;
    join(&joined, write);
    PyObject *parts = PyErr_Occurred() ? NULL : PyList_New(0);
    for (Cursor *part = joined.parts; !PyErr_Occurred() && part < joined.parts + joined.count; part++)
        append_new(parts, PyBytes_FromStringAndSize((const char *)part->at, part->end - part->at));
    PyObject *error = CALL(write->grant, "write", "O", parts);
    Py_XDECREF(parts);
    return error;
}

static void take_back(Write *writes, Py_ssize_t count) {
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    for (Py_ssize_t i = 0; i < count; i++) {
        Py_XDECREF(CALL(writes[i].grant, "take_back", NULL));
        if (type) PyErr_Clear();
    }
    if (type) PyErr_Restore(type, value, traceback);
}

int64_t now_ms_of(PyObject *verified) {
    PyObject *now = CALL(SLOT(verified, clock), "monotonic_ms", NULL);
    int64_t now_ms = as_int(now);
    Py_XDECREF(now);
    return now_ms;
}

/* Appended bytes are trusted for a limited time (F48). The reference is Log._write. */
static void renew_trust(Write *writes, Py_ssize_t count) {
    int64_t now_ms = -1;
    for (Write *write = writes; write < writes + count; write++) {
        PyObject *verified = SLOT(SLOT(write->grant, segment), verified);
        if (now_ms < 0) now_ms = now_ms_of(verified);
        if (now_ms >= INT(verified, renew_ms)) Py_XDECREF(CALL(SLOT(write->grant, log), "trust_appends", NULL));
    }
}

bool write_all(Write *writes, Py_ssize_t count) {
    renew_trust(writes, count);
    for (Write *write = writes; write < writes + count; write++)
        if (write->follows) previous_write(write)->is_followed = true;
    /* Opening a file may close another, so no Python code runs between here and the last native write. */
    for (Write *write = writes; write < writes + count; write++) {
        write->descriptor = write->is_followed ? NULL : descriptor_of(open_file(SLOT(write->grant, segment)));
        write->fd = write->descriptor ? (int)INT(write->descriptor, fd) : -1;
    }
    if (!PyErr_Occurred()) {
        Py_BEGIN_ALLOW_THREADS
        for (Write *write = writes; write < writes + count; write++)
            write->is_done = write->is_followed || write_natively(write);
        Py_END_ALLOW_THREADS
    }
    for (Write *write = writes; write < writes + count; write++) Py_CLEAR(write->descriptor);
    for (Write *write = writes; write < writes + count; write++) {
        PyObject *error = write->is_done ? Py_NewRef(Py_None) : write_in_python(write);
        if (error != Py_None) {
            take_back(writes, count);
            if (error) Py_XDECREF(CALL(write->grant, "fail", "O", error));
        }
        if (!drop_is(error, Py_None)) return false;
    }
    return true;
}

void note_miss(PyObject *segment) { Py_XDECREF(CALL(SLOT(segment, verified), "forget", NULL)); }

bool read_cached(PyObject *segment, int64_t position, void *into, int64_t size) {
    int64_t count = -1;
#ifndef _WIN32
    PyObject *file = open_file(segment), *descriptor = descriptor_of(file);
    if (!descriptor) return false;
    int fd = (int)INT(descriptor, fd);
    if (IS_TRUE(file, _can_refuse)) {
#ifdef __linux__
        count = read_at_once(fd, into, size, position);
#endif
    } else {
        Py_BEGIN_ALLOW_THREADS
        count = pread(fd, into, size, position);
        Py_END_ALLOW_THREADS
    }
    Py_DECREF(descriptor);
    if (count != size) note_miss(segment);
#else
    (void)segment, (void)position, (void)into;
#endif
    return count == size;
}
