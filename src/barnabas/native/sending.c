/* Sends buffers and cached file ranges to a non-blocking socket, without the GIL. See net/bulk_send.py. */
#include "speedups.h"

#ifdef __linux__
#include <errno.h>
#include <poll.h>
#include <sched.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Not every C library declares cachestat. */
enum { CACHESTAT_CALL = 451, STRETCH_BYTES = 128 * 1024 };

/* A slow or far peer costs a sender thread one wait. The loop may wait for the whole call, to close a socket. */
enum { ROOM_WAIT_NS = 200 * 1000, REFILLING_NS = 3 * 1000 * 1000 };

typedef struct {
    Py_buffer buffer; /* `obj` is NULL for a file range */
    int fd;
    long long position, length;
} Span;

static bool can_read(int fd, long long position) {
    char byte;
    long count = read_resident(fd, &byte, 1, position);
    return count == 1 || (count < 0 && errno != EAGAIN);
}

/* The same test as PageCache.holds. */
static bool is_cached(const Span *span) {
    long long page = sysconf(_SC_PAGESIZE), last = span->position + span->length - 1;
    uint64_t range[2] = {span->position, span->length}, pages[5];
    if (syscall(CACHESTAT_CALL, span->fd, range, pages, 0) == 0) {
        if (pages[0] == 0) return can_read(span->fd, 1LL << 62); /* true if the file system refuses probes */
        if ((long long)pages[0] <= last / page - span->position / page) return false;
    } else {
        for (long long at = span->position; at < last; at += STRETCH_BYTES)
            if (!can_read(span->fd, at)) return false;
    }
    return can_read(span->fd, last);
}

static long long now_ns() {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

/* Waits briefly for a full socket to take more, unless `until_ns` has passed. Returns whether it does. */
static bool gets_room(int socket, long long until_ns) {
    struct pollfd wanted = {socket, POLLOUT, 0};
    struct timespec patience = {0, ROOM_WAIT_NS};
    return now_ns() < until_ns && ppoll(&wanted, 1, &patience, NULL) == 1;
}

/* Adds the bytes sent to `total`. Returns whether it stopped because the socket is full. */
static bool send_all(int socket, const Span *spans, Py_ssize_t count, bool yields, bool refills,
                     long long *total) {
    long long until_ns = refills ? now_ns() + REFILLING_NS : 0;
    for (const Span *span = spans; span < spans + count; span++) {
        if (!span->buffer.obj && !is_cached(span)) return false;
        int flags = MSG_NOSIGNAL | (span + 1 < spans + count ? MSG_MORE : 0);
        for (long long done = 0; done < span->length;) {
            off_t position = span->position + done;
            size_t left = span->length - done;
            ssize_t sent = span->buffer.obj ? send(socket, (char *)span->buffer.buf + done, left, flags)
                                            : sendfile(socket, span->fd, &position, left);
            if (sent < 0 && errno == EAGAIN) {
                if (refills && gets_room(socket, until_ns)) continue;
                return true;
            }
            if (sent <= 0) return false;
            done += sent;
            *total += sent;
        }
        /* When all cores are busy, the event loop would otherwise wait for this thread's time slice. */
        if (yields && !span->buffer.obj) sched_yield();
    }
    return false;
}

static bool parse_span(PyObject *item, Span *span) {
    if (!item) return false;
    if (PyTuple_Check(item)) return PyArg_ParseTuple(item, "iLL", &span->fd, &span->position, &span->length);
    if (PyObject_GetBuffer(item, &span->buffer, PyBUF_SIMPLE) < 0) return false;
    span->length = span->buffer.len;
    return true;
}

PyObject *send_spans(PyObject *, PyObject *args) {
    int socket, yields, refills = false;
    PyObject *list, *result = NULL;
    if (!PyArg_ParseTuple(args, "iO!p|p", &socket, &PyList_Type, &list, &yields, &refills)) return NULL;
    Py_ssize_t count = PyList_Size(list), parsed = 0;
    Span *spans = PyMem_Calloc(count, sizeof(Span));
    if (!spans) return PyErr_NoMemory();
    while (parsed < count && parse_span(PyList_GetItem(list, parsed), &spans[parsed])) parsed++;
    if (parsed == count) {
        long long total = 0;
        PyThreadState *thread = PyEval_SaveThread();
        bool is_full = send_all(socket, spans, count, yields, refills, &total);
        PyEval_RestoreThread(thread);
        result = Py_BuildValue("LO", total, is_full ? Py_True : Py_False);
    }
    while (parsed > 0) PyBuffer_Release(&spans[--parsed].buffer);
    PyMem_Free(spans);
    return result;
}
#endif
