/* A read that takes bytes only from the page cache. See `read_nowait` in system/features.py. */
#include "speedups.h"

#ifdef __linux__
#include <errno.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* Not every C library declares RWF_NOWAIT. */
enum { READ_NOWAIT = 8 };

long blocks_read() {
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? usage.ru_inblock : 0;
}

long read_at_once(int fd, void *into, size_t size, long long position) {
    struct iovec part = {into, size};
    return syscall(SYS_preadv2, (long)fd, &part, 1L, (long)position, (long)(position >> 32), READ_NOWAIT);
}

long read_resident(int fd, void *into, size_t size, long long position) {
    long before = blocks_read(), count = read_at_once(fd, into, size, position);
    if (count <= 0 || blocks_read() == before) return count;
    errno = EAGAIN;
    return -1;
}

PyObject *read_nowait(PyObject *, PyObject *args) {
    int fd;
    Py_buffer buffer;
    long long position;
    if (!PyArg_ParseTuple(args, "iw*L", &fd, &buffer, &position)) return NULL;
    long count;
    Py_BEGIN_ALLOW_THREADS
    do count = read_resident(fd, buffer.buf, buffer.len, position);
    while (count < 0 && errno == EINTR);
    Py_END_ALLOW_THREADS
    PyObject *result = count < 0 ? PyErr_SetFromErrno(PyExc_OSError) : PyLong_FromLong(count);
    PyBuffer_Release(&buffer);
    return result;
}
#else
long blocks_read() { return 0; }
#endif
