/* preadv2 with RWF_NOWAIT, for interpreters built against a C library that lacks it. See system/features.py. */
#include "speedups.h"

#ifdef __linux__
#include <errno.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

PyObject *read_nowait(PyObject *, PyObject *args) {
    int fd;
    Py_buffer buffer;
    long long position;
    if (!PyArg_ParseTuple(args, "iw*L", &fd, &buffer, &position)) return NULL;
    struct iovec into = {buffer.buf, buffer.len};
    long count;
    Py_BEGIN_ALLOW_THREADS
    do count = syscall(SYS_preadv2, (long)fd, &into, 1L, (long)position, (long)(position >> 32), READ_NOWAIT);
    while (count < 0 && errno == EINTR);
    Py_END_ALLOW_THREADS
    PyObject *result = count < 0 ? PyErr_SetFromErrno(PyExc_OSError) : PyLong_FromLong(count);
    PyBuffer_Release(&buffer);
    return result;
}
#endif
