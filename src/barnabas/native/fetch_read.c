/* One partition of a fetch: its checks, its bounds and its slice. The references are Partition.read in
 * replica/partition.py and reason_to_respond in fetch/delayed_fetch.py. */
#include "fast_path.h"

enum { FEW_BATCHES = 16 }; /* as in fetch/whole_batches.py */

typedef struct {
    int64_t high_watermark, last_stable, offset;
    PyObject *metadata; /* owned; `offset` with its position */
} Bounds;

static PyObject *grant_for(PyObject *grants, const Request *request) {
    return grant_of(grants, request->topic, request->topic_id, request->partition);
}

static bool is_read_committed(PyObject *grants, PyObject *params) {
    return SLOT(params, isolation) == SLOT(grants, read_committed);
}

/* False if the partition is repeated in a fetch. Each request begins by increasing `Grants.visit`. */
static bool is_first_visit(PyObject *grants, PyObject *grant) {
    if (SLOT(grant, visit) == SLOT(grants, visit)) return false;
    SET(grant, visit, Py_XNewRef(SLOT(grants, visit)));
    return true;
}

/* Whether the fetch is from a follower, and not from an earlier run of it (KIP-903). */
static bool is_known_follower(PyObject *grant, PyObject *params) {
    PyObject *follower = look_up(SLOT(grant, followers), Py_XNewRef(SLOT(params, replica_id)));
    int64_t broker_epoch = INT(params, replica_epoch);
    return follower && (broker_epoch == -1 || broker_epoch >= INT(follower, broker_epoch));
}

/* Whether this replica may be read, and has the history that the reader expects (F10-F12, F16). */
static bool may_read(PyObject *grant, PyObject *params, const Request *request) {
    long long current_epoch = request->current_epoch, last_epoch = request->last_epoch, offset = request->offset;
    if (current_epoch != -1 && current_epoch != INT(grant, leader_epoch)) return false;
    if (IS_TRUE(params, fetch_only_leader) && !IS_TRUE(grant, is_leader)) return false;
    if (IS_TRUE(params, is_from_follower) && !is_known_follower(grant, params)) return false;
    if (last_epoch == -1 || last_epoch == INT(SLOT(SLOT(grant, log), leader_epochs), latest_epoch)) return true;
    return drop_is(CALL(SLOT(grant, partition), "diverging_epoch", "LL", last_epoch, offset), Py_None);
}

static Bounds bounds_of(PyObject *grants, PyObject *grant, PyObject *params) {
    PyObject *partition = SLOT(grant, partition), *log = SLOT(grant, log);
    if (field_of(SLOT(partition, _high_watermark), 1) < INT(log, places_from))
        Py_XDECREF(CALL(partition, "high_watermark_metadata", NULL));
    PyObject *stable = SLOT(log, first_unstable_offset) == Py_None
                           ? Py_XNewRef(SLOT(partition, _high_watermark))
                           : CALL(partition, "last_stable_offset_metadata", NULL);
    PyObject *high_watermark = SLOT(partition, _high_watermark);
    PyObject *bound = is_read_committed(grants, params) ? stable : high_watermark;
    if (IS_TRUE(params, is_from_follower)) bound = SLOT(log, log_end_offset_metadata);
    Bounds bounds = {.high_watermark = field_of(high_watermark, 0), .metadata = Py_XNewRef(bound)};
    bounds.last_stable = stable == high_watermark ? bounds.high_watermark : field_of(stable, 0);
    bounds.offset = bound == high_watermark ? bounds.high_watermark : field_of(bound, 0);
    Py_XDECREF(stable);
    return bounds;
}

static PyObject *aborted_in(const Fetched *f) {
    if (f->length == 0 || (f->segment == SLOT(f->grant, segment) && !IS_TRUE(f->grant, may_have_aborts)))
        return PyTuple_New(0);
    return CALL(f->grant, "aborted", "OOL", f->segment, f->position, (long long)f->length);
}

/* Whether the slice, and the headers that led to it, were appended or verified recently enough (F48). */
static bool is_verified(Fetched *f, const Found *found) {
    int64_t from = found->scanned_from, length = f->start - from + Py_MAX(f->length, BATCH_HEADER_BYTES);
    if (found->is_recent && f->length == 0) return true;
    PyObject *verified = SLOT(f->segment, verified);
    if (f->now_ms < 0) f->now_ms = now_ms_of(verified);
    PyObject *appended = SLOT(verified, appended);
    if (from >= field_of(appended, 0) && f->now_ms < field_of(appended, 4)) return true;
    return drop_is(CALL(verified, "covers", "LL", (long long)from, (long long)length), Py_True);
}

/* Cuts the slice from the fetch offset to the bound or the limit, whichever comes first (F20, F21). */
static Decline cut_slice(Fetched *f, const Bounds *bounds, int64_t max_bytes, bool is_first_batch, bool *is_partial) {
    int64_t offset = f->request->offset;
    Position bound = position_of(bounds->metadata);
    Found found;
    if (!find_batch(f->grant, offset, &found)) return TEXT("lookup");
    f->segment = Py_NewRef(found.segment);
    int64_t base_offset = INT(f->segment, base_offset);
    if (bound.segment < base_offset) return TEXT("lookup");
    int64_t end = bound.segment > base_offset ? INT(f->segment, size) : bound.position;
    int64_t limit = is_first_batch && found.size > max_bytes ? found.size : max_bytes;
    int64_t length = Py_MIN(end - found.position, limit);
    *is_partial = length > 0 && limit < found.size;
    f->start = found.position;
    f->length = length > 0 && !*is_partial ? length : 0;
    if (!is_verified(f, &found)) return TEXT("unchecked");
    f->is_recent = found.is_recent;
    f->is_short_and_cut = f->length > found.size && f->length < end - found.position &&
                          f->length < FEW_BATCHES * found.size;
    f->position = tuple_like(bounds->metadata, 3, (int64_t[]){offset, base_offset, found.position});
    return NULL;
}

Decline read_partition(PyObject *grants, PyObject *params, Fetched *f, int64_t bytes_left, bool is_first_batch) {
    if (!(f->grant = grant_for(grants, f->request)) || !may_read(f->grant, params, f->request))
        return TEXT("partition");
    if (!is_first_visit(grants, f->grant)) return TEXT("request");
    Bounds bounds = bounds_of(grants, f->grant, params);
    f->high_watermark = bounds.high_watermark;
    f->last_stable_offset = bounds.last_stable;
    f->log_start_offset = INT(SLOT(f->grant, log), log_start_offset);
    int64_t offset = f->request->offset, max_bytes = f->request->max_bytes;
    bool is_partial = false;
    Decline decline = NULL;
    if (PyErr_Occurred() || offset < f->log_start_offset || offset > bounds.offset) decline = TEXT("offset");
    else if (offset == bounds.offset) f->position = Py_NewRef(bounds.metadata);
    else decline = cut_slice(f, &bounds, Py_MIN(max_bytes, bytes_left), is_first_batch, &is_partial);
    Py_XDECREF(bounds.metadata);
    if (!decline && !is_partial && is_read_committed(grants, params)) f->aborted = aborted_in(f);
    return decline;
}

void clear_fetched(Fetched *f) {
    Py_CLEAR(f->grant);
    Py_CLEAR(f->segment);
    Py_CLEAR(f->position);
    Py_CLEAR(f->aborted);
}

/* The bytes that a parked fetch could read from one partition (F26); -1 if more than bytes has changed. */
static int64_t available_in(PyObject *grants, PyObject *params, const Request *request, PyObject *watched,
                            Position from) {
    PyObject *grant = grant_for(grants, request);
    int64_t available = -1;
    if (grant && SLOT(grant, partition) == watched && may_read(grant, params, request)) {
        PyObject *metadata = bounds_of(grants, grant, params).metadata;
        Position bound = position_of(metadata);
        Py_XDECREF(metadata);
        if (from.offset == bound.offset) available = 0;
        if (from.offset < bound.offset && from.segment >= 0 && from.segment == bound.segment)
            available = Py_MIN(bound.position - from.position, request->max_bytes);
    }
    Py_XDECREF(grant);
    return available;
}

PyObject *available_bytes(PyObject *, PyObject *args) {
    PyObject *grants, *params, *list, *watched, *positions;
    if (!PyArg_ParseTuple(args, "OOO!O!O!", &grants, &params, &PyList_Type, &list, &PyTuple_Type, &watched,
                          &PyTuple_Type, &positions))
        return NULL;
    Requests requests = {0};
    int64_t total = get_requests(&requests, grants, 0, list) ? -1 : 0;
    for (Py_ssize_t i = 0; total >= 0 && i < requests.count; i++) {
        Position from = position_of(PyTuple_GetItem(positions, i));
        int64_t available = available_in(grants, params, &requests.items[i], PyTuple_GetItem(watched, i), from);
        total = available < 0 ? -1 : total + available;
    }
    clear_requests(&requests);
    return PyErr_Occurred() ? NULL : PyLong_FromLongLong(total);
}
