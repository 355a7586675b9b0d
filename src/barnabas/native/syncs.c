/* Threads that sync files and never take the GIL. See system/sync_threads.py. */
#include "speedups.h"

#ifdef __linux__
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { THREADS_MAX = 64, STACK_BYTES = 1024 * 1024 };

typedef struct Job {
    struct Job *next;
    int (*sync)(int);
    int count, taken;    /* its files; those that a thread has begun */
    int wanted, working; /* the threads that may still join it; those that have joined and not finished */
    int error;           /* the first errno */
    bool is_watched;     /* each thread that leaves it wakes the event loop */
    bool is_in_place, is_done;
    struct {
        int fd;
        long long took_us;
    } files[];
} Job;

typedef struct Pool Pool;

typedef struct {
    Pool *pool;
    pthread_t id;
    long long sync_number; /* of the sync that it is in, or 0 */
} Thread;

/* `lock` guards all that changes, also in the jobs. Nobody holds it during a call that can block. */
struct Pool {
    pthread_mutex_t lock;
    pthread_cond_t has_work, has_ended;
    Job *first; /* the jobs that want threads, until those have woken up */
    int event_fd, threads_max, thread_count, promised; /* the last: `wanted` and `working` of all jobs */
    long long syncs_begun;
    bool is_closed;
    unsigned long long device, inode;
    Thread threads[THREADS_MAX];
    char path[];
};

static long long now_us() {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

/* Sends all files' data to the disk, so that one commit of the journal serves most of their syncs. Without a flag
 * for waiting, the call leaves a failed write for the sync to report. Returns an errno only if the disk failed:
 * after ENOMEM the pages are still dirty, and the sync waits for memory. */
static int start_writes(const Job *job) {
    for (int i = 0; i < job->count; i++)
        if (sync_file_range(job->files[i].fd, 0, 0, SYNC_FILE_RANGE_WRITE) < 0)
            return errno == EIO || errno == ENOSPC || errno == EDQUOT ? errno : 0;
    return 0;
}

static bool is_in_place(const Pool *pool) {
    struct stat found;
    return stat(pool->path, &found) == 0 && found.st_dev == pool->device && found.st_ino == pool->inode;
}

/* Like the next function, this is called with the lock, and returns with it. */
static void sync_next(Thread *thread, Job *job) {
    Pool *pool = thread->pool;
    int index = job->taken++, error = 0;
    thread->sync_number = ++pool->syncs_begun;
    pthread_mutex_unlock(&pool->lock);

    long long began_us = now_us();
    if (index == 0 && job->count > 1) {
        error = start_writes(job);
        pthread_cond_broadcast(&pool->has_work);
    }
    if (job->sync(job->files[index].fd) < 0 && !error) error = errno ? errno : EIO;
    job->files[index].took_us = now_us() - began_us;

    pthread_mutex_lock(&pool->lock);
    thread->sync_number = 0;
    if (error && !job->error) {
        job->error = error;
        eventfd_write(pool->event_fd, 1);
    }
}

/* Ends the job's wish for threads. */
static void close_job(Pool *pool, Job *job) {
    pool->promised -= job->wanted;
    job->wanted = 0;
    Job **link = &pool->first;
    while (*link && *link != job) link = &(*link)->next;
    if (*link) *link = job->next;
}

static void work_on(Thread *thread, Job *job) {
    Pool *pool = thread->pool;
    job->working++;
    if (job->next) pthread_cond_signal(&pool->has_work); /* this thread may have been woken for that job */
    if (--job->wanted == 0) close_job(pool, job);
    while (job->taken < job->count) sync_next(thread, job);
    close_job(pool, job);
    if (--job->working) {
        pool->promised--;
        if (job->is_watched) eventfd_write(pool->event_fd, 1);
        return;
    }
    pthread_mutex_unlock(&pool->lock);
    job->is_in_place = is_in_place(pool);
    pthread_mutex_lock(&pool->lock);
    pool->promised--;
    __atomic_store_n(&job->is_done, true, __ATOMIC_RELEASE); /* from here on it may be freed */
    pthread_cond_broadcast(&pool->has_ended);
    pthread_mutex_unlock(&pool->lock);
    eventfd_write(pool->event_fd, 1);
    pthread_mutex_lock(&pool->lock);
}

static void *serve(void *argument) {
    Thread *thread = argument;
    Pool *pool = thread->pool;
    pthread_mutex_lock(&pool->lock);
    while (pool->first || !pool->is_closed) {
        if (pool->first) work_on(thread, pool->first);
        else pthread_cond_wait(&pool->has_work, &pool->lock);
    }
    pthread_mutex_unlock(&pool->lock);
    return NULL;
}

/* The thread blocks all signals, so that none interrupts a sync. */
static bool add_thread(Pool *pool) {
    Thread *thread = &pool->threads[pool->thread_count];
    thread->pool = pool;
    pthread_attr_t attributes;
    sigset_t all, before;
    if (pthread_attr_init(&attributes)) return false;
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    bool has_started = pthread_create(&thread->id, &attributes, serve, thread) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    pool->thread_count += has_started;
    return has_started;
}

/* Neither destructor waits, because a forked child has no threads. What a thread may still use is leaked. */
static void drop_pool(PyObject *capsule) {
    Pool *pool = PyCapsule_GetPointer(capsule, "sync pool");
    if (!pool->thread_count) free(pool);
}

static void drop_job(PyObject *capsule) {
    Job *job = PyCapsule_GetPointer(capsule, "sync job");
    if (!job->count || __atomic_load_n(&job->is_done, __ATOMIC_ACQUIRE)) free(job);
}

static int as_pool(PyObject *capsule, Pool **pool) { return !!(*pool = PyCapsule_GetPointer(capsule, "sync pool")); }

static int as_job(PyObject *capsule, Job **job) { return !!(*job = PyCapsule_GetPointer(capsule, "sync job")); }

PyObject *open_sync_pool(PyObject *, PyObject *args) {
    const char *path;
    unsigned long long device, inode;
    int threads_max, event_fd;
    if (!PyArg_ParseTuple(args, "y(KK)ii", &path, &device, &inode, &threads_max, &event_fd)) return NULL;
    Pool *pool = malloc(sizeof(Pool) + strlen(path) + 1);
    if (!pool) return PyErr_NoMemory();
    *pool = (Pool){PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, PTHREAD_COND_INITIALIZER, .device = device,
                   .inode = inode, .event_fd = event_fd, .threads_max = Py_MIN(threads_max, THREADS_MAX)};
    strcpy(pool->path, path);
    PyObject *capsule = PyCapsule_New(pool, "sync pool", drop_pool);
    if (!capsule) free(pool);
    return capsule;
}

PyObject *start_syncs(PyObject *, PyObject *args) {
    Pool *pool;
    PyObject *fds;
    int threads;
    unsigned long long sync_address;
    if (!PyArg_ParseTuple(args, "O&O!iK", as_pool, &pool, &PyList_Type, &fds, &threads, &sync_address)) return NULL;
    int count = (int)PyList_Size(fds);
    Job *job = calloc(1, sizeof(Job) + count * sizeof *job->files);
    PyObject *capsule = job ? PyCapsule_New(job, "sync job", drop_job) : PyErr_NoMemory();
    if (!capsule) return free(job), NULL;
    for (int i = 0; i < count; i++)
        if ((job->files[i].fd = (int)PyLong_AsLong(PyList_GetItem(fds, i))) == -1 && PyErr_Occurred())
            return Py_DECREF(capsule), NULL;
    job->sync = sync_address ? (int (*)(int))(uintptr_t)sync_address : fdatasync;

    pthread_mutex_lock(&pool->lock);
    int wanted = pool->is_closed ? 0 : Py_MIN(pool->promised + threads, pool->threads_max);
    while (pool->thread_count < wanted && add_thread(pool)) continue;
    bool is_accepted = count && threads > 0 && wanted && pool->thread_count;
    if (is_accepted) {
        job->count = count;
        pool->promised += job->wanted = threads;
        Job **link = &pool->first;
        while (*link) link = &(*link)->next;
        *link = job;
    }
    pthread_mutex_unlock(&pool->lock);
    if (!is_accepted) return Py_DECREF(capsule), Py_NewRef(Py_None);
    pthread_cond_signal(&pool->has_work);
    return capsule;
}

PyObject *poll_syncs(PyObject *, PyObject *args) {
    Pool *pool;
    Job *job;
    int waits, watches;
    if (!PyArg_ParseTuple(args, "O&O&pp", as_pool, &pool, as_job, &job, &waits, &watches)) return NULL;
    PyThreadState *thread = waits ? PyEval_SaveThread() : NULL;
    pthread_mutex_lock(&pool->lock);
    while (waits && !job->is_done) pthread_cond_wait(&pool->has_ended, &pool->lock);
    job->is_watched |= watches;
    int error = job->error, threads = job->wanted + job->working;
    bool is_done = job->is_done;
    pthread_mutex_unlock(&pool->lock);
    if (thread) PyEval_RestoreThread(thread);
    PyObject *times = is_done ? PyList_New(0) : Py_NewRef(Py_None);
    for (int i = 0; is_done && times && i < job->count; i++)
        if (!append_new(times, PyLong_FromLongLong(job->files[i].took_us))) Py_CLEAR(times);
    return Py_BuildValue("iiNO", error, threads, times, is_done && job->is_in_place ? Py_True : Py_False);
}

PyObject *running_syncs(PyObject *, PyObject *capsule) {
    Pool *pool;
    if (!as_pool(capsule, &pool)) return NULL;
    long long numbers[THREADS_MAX];
    pthread_mutex_lock(&pool->lock);
    int count = pool->thread_count;
    for (int i = 0; i < count; i++) numbers[i] = pool->threads[i].sync_number;
    pthread_mutex_unlock(&pool->lock);
    PyObject *list = PyList_New(0);
    for (int i = 0; list && i < count; i++)
        if (numbers[i] && !append_new(list, PyLong_FromLongLong(numbers[i]))) Py_CLEAR(list);
    return list;
}

PyObject *close_sync_pool(PyObject *, PyObject *capsule) {
    Pool *pool;
    if (!as_pool(capsule, &pool)) return NULL;
    Py_BEGIN_ALLOW_THREADS
    pthread_mutex_lock(&pool->lock);
    int count = pool->is_closed ? 0 : pool->thread_count;
    pool->is_closed = true;
    pthread_cond_broadcast(&pool->has_work);
    pthread_mutex_unlock(&pool->lock);
    for (int i = 0; i < count; i++) pthread_join(pool->threads[i].id, NULL);
    pthread_mutex_lock(&pool->lock);
    pool->thread_count -= count;
    pthread_mutex_unlock(&pool->lock);
    Py_END_ALLOW_THREADS
    Py_RETURN_NONE;
}
#endif
