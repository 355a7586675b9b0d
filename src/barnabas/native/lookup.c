/* From an offset to the position of its batch (F18, F19). The reference is LogSegment.find in storage/segment.py. */
#include "fast_path.h"

enum { WINDOW_BYTES = 4096, WINDOWS_MAX = 16, HEAD_BYTES = 27 };

/* Two arrays of ascending integers that have the same length and item size. */
typedef struct {
    Py_buffer offsets, positions;
    Py_ssize_t count;
} Columns;

static bool open_columns(Columns *c, PyObject *offsets, PyObject *positions) {
    if (PyErr_Occurred() || PyObject_GetBuffer(offsets, &c->offsets, PyBUF_SIMPLE) < 0) return false;
    if (PyObject_GetBuffer(positions, &c->positions, PyBUF_SIMPLE) < 0) {
        PyBuffer_Release(&c->offsets);
        return false;
    }
    c->count = Py_MIN(c->offsets.len / c->offsets.itemsize, c->positions.len / c->positions.itemsize);
    return true;
}

static void close_columns(Columns *c) {
    PyBuffer_Release(&c->offsets);
    PyBuffer_Release(&c->positions);
}

static int64_t entry(const Py_buffer *column, Py_ssize_t index) {
    return column->itemsize == 8 ? ((const int64_t *)column->buf)[index] : ((const uint32_t *)column->buf)[index];
}

/* The number of entries below `offset`. */
static Py_ssize_t count_below(const Columns *c, int64_t offset) {
    Py_ssize_t low = 0, high = c->count;
    while (low < high) {
        Py_ssize_t middle = low + (high - low) / 2;
        if (entry(&c->offsets, middle) < offset) low = middle + 1;
        else high = middle;
    }
    return low;
}

static bool find_recent(PyObject *segment, int64_t offset, Found *found) {
    Columns c;
    if (!open_columns(&c, SLOT(segment, _recent_offsets), SLOT(segment, _recent_positions))) return false;
    Py_ssize_t at = count_below(&c, offset);
    if (at < c.count) {
        found->scanned_from = found->position = entry(&c.positions, at);
        found->size = (at + 1 < c.count ? entry(&c.positions, at + 1) : INT(segment, size)) - found->position;
    }
    close_columns(&c);
    return at < c.count;
}

/* Walks the batch headers from `found->position`. False too if the first is not that of the index entry. */
static bool scan(PyObject *segment, int64_t offset, int64_t indexed_offset, Found *found) {
    uint8_t window[WINDOW_BYTES];
    int64_t end = INT(segment, size), indexed = found->position;
    for (int reads = 0; reads < WINDOWS_MAX && found->position + BATCH_HEADER_BYTES <= end; reads++) {
        int64_t start = found->position, size = Py_MIN(WINDOW_BYTES, end - start);
        long blocks = blocks_read();
        if (!read_cached(segment, start, window, size)) return false;
        if (blocks_read() != blocks) return note_miss(segment), false;
        while (found->position - start + HEAD_BYTES <= size && found->position + BATCH_HEADER_BYTES <= end) {
            Reader r = {{window + (found->position - start), window + size}, false, false};
            int64_t base_offset = get_int(&r, 8);
            found->size = 12 + get_int(&r, 4);
            get_bytes(&r, 4); /* leader epoch */
            int64_t magic = get_int(&r, 1);
            get_bytes(&r, 6); /* CRC and attributes */
            int64_t last_delta = get_int(&r, 4);
            if (found->size < BATCH_HEADER_BYTES || magic != 2 || last_delta < 0 || base_offset < 0) return false;
            if (indexed && found->position == indexed && base_offset != indexed_offset - last_delta) return false;
            if (base_offset >= offset - last_delta) return true;
            found->position += found->size;
        }
    }
    return false;
}

static bool find_indexed(PyObject *segment, int64_t offset, Found *found) {
    PyObject *index = SLOT(segment, _offset_index);
    index = index != Py_None ? Py_XNewRef(index) : CALL(segment, "index_at_offset", "LO", (long long)offset, Py_False);
    Columns c;
    bool is_open = open_columns(&c, SLOT(index, _offsets), SLOT(index, _positions));
    Py_XDECREF(index); /* the columns keep its arrays */
    if (!is_open) return false;
    Py_ssize_t at = count_below(&c, offset - INT(segment, base_offset) + 1);
    found->scanned_from = found->position = at ? entry(&c.positions, at - 1) : 0;
    int64_t indexed_offset = at ? INT(segment, base_offset) + entry(&c.offsets, at - 1) : -1;
    close_columns(&c);
    return scan(segment, offset, indexed_offset, found);
}

bool find_batch(PyObject *grant, int64_t offset, Found *found) {
    PyObject *segment = SLOT(grant, segment);
    if (offset < INT(segment, base_offset)) {
        segment = CALL(SLOT(SLOT(grant, log), segments), "floor", "L", (long long)offset);
        Py_XDECREF(segment); /* the log keeps it */
    }
    if (!segment || segment == Py_None) return false;
    *found = (Found){.segment = segment, .is_recent = offset > INT(segment, _recent_floor)};
    return found->is_recent ? find_recent(segment, offset, found) : find_indexed(segment, offset, found);
}
