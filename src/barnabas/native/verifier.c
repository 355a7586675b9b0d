/* Passes over the plainly sound batches of a file, without the GIL. It judges nothing: Verifier in
 * storage/verifier.py goes on from where this stops, and does all the work on a CPU without a CRC instruction. */
#include "fast_path.h"

/* Assembly, because compilers disagree on how to enable the intrinsics for a single function. */
#if defined(__x86_64__) && !defined(_WIN32)
#include <cpuid.h>
#define KNOWS_CRC_INSTRUCTION

INLINE uint64_t crc_word(uint64_t crc, uint64_t word) {
    __asm__("crc32q %1, %0" : "+r"(crc) : "r"(word));
    return crc;
}

INLINE uint64_t crc_byte(uint64_t crc, uint8_t byte) {
    __asm__("crc32b %1, %k0" : "+r"(crc) : "r"(byte));
    return crc;
}

static bool has_crc_instruction() {
    unsigned int eax, ebx, ecx, edx;
    return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && ecx & bit_SSE4_2;
}
#elif defined(__aarch64__) && (defined(__linux__) || defined(__APPLE__))
#define KNOWS_CRC_INSTRUCTION

INLINE uint64_t crc_word(uint64_t crc, uint64_t word) {
    __asm__(".arch_extension crc\n crc32cx %w0, %w0, %x1" : "+r"(crc) : "r"(word));
    return crc;
}

INLINE uint64_t crc_byte(uint64_t crc, uint8_t byte) {
    __asm__(".arch_extension crc\n crc32cb %w0, %w0, %w1" : "+r"(crc) : "r"(byte));
    return crc;
}

#ifdef __linux__
#include <sys/auxv.h>
enum { HAS_CRC32 = 1 << 7 }; /* not every C library declares HWCAP_CRC32 */
static bool has_crc_instruction() { return getauxval(AT_HWCAP) & HAS_CRC32; }
#else
static bool has_crc_instruction() { return true; }
#endif
#endif

typedef struct {
    long long position, next_offset;
} Place;

#ifdef KNOWS_CRC_INSTRUCTION
#include <stdlib.h>
#include <unistd.h>

/* A piece stays in the CPU's cache between the read and the CRC. */
enum { PIECE_BYTES = 256 * 1024, LANE_BYTES = 512 };
enum { KEPT_BYTES_MAX = 64 }; /* less than a header is kept of the previous piece */
enum { ANY_EPOCH = -1 };
enum { LENGTH_AT = 8, MAGIC_AT = 16, LAST_DELTA_AT = 23 };

/* For each byte of a CRC, what LANE_BYTES zeros make of it. Written once, with the GIL. */
static uint32_t after_lane[4][256];

static void fill_after_lane() {
    for (int byte = 0; byte < 4; byte++)
        for (uint32_t value = 0; value < 256; value++) {
            uint64_t crc = value << 8 * byte;
            for (int at = 0; at < LANE_BYTES; at += 8) crc = crc_word(crc, 0);
            after_lane[byte][value] = (uint32_t)crc;
        }
}

INLINE uint32_t skip_lane(uint64_t crc) {
    return after_lane[0][crc & 255] ^ after_lane[1][crc >> 8 & 255] ^ after_lane[2][crc >> 16 & 255] ^
           after_lane[3][crc >> 24 & 255];
}

INLINE uint64_t word_at(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return word;
}

/* The instruction takes three cycles, so three lanes run at once. A CRC is linear, which lets them be joined. */
INLINE uint64_t extend_crc(uint64_t crc, const uint8_t *at, int64_t size) {
    for (; size >= 3 * LANE_BYTES; at += 3 * LANE_BYTES, size -= 3 * LANE_BYTES) {
        uint64_t second = 0, third = 0;
        for (int i = 0; i < LANE_BYTES; i += 8) {
            crc = crc_word(crc, word_at(at + i));
            second = crc_word(second, word_at(at + LANE_BYTES + i));
            third = crc_word(third, word_at(at + 2 * LANE_BYTES + i));
        }
        crc = skip_lane(skip_lane(crc) ^ second) ^ third;
    }
    for (; size >= 8; at += 8, size -= 8) crc = crc_word(crc, word_at(at));
    for (; size > 0; at++, size--) crc = crc_byte(crc, *at);
    return crc;
}

/* The bytes of a file up to `end`, of which `in` has those just before `read_to`. */
typedef struct {
    int fd;
    int64_t read_to, end;
    Cursor in;
    uint8_t *buffer;
} Pieces;

/* Keeps the unread bytes and adds more. False at the end and at any error, which Python then meets itself. */
static bool refill(Pieces *p) {
    if (p->read_to == p->end) return false;
    int64_t kept = p->in.end - p->in.at, wanted = Py_MIN(PIECE_BYTES, p->end - p->read_to);
    uint8_t *piece = p->buffer + KEPT_BYTES_MAX;
    memmove(piece - kept, p->in.at, kept);
    ssize_t count = pread(p->fd, piece, wanted, p->read_to);
    if (count <= 0) return false;
    p->read_to += count;
    p->in = (Cursor){piece - kept, piece + count};
    return true;
}

INLINE int64_t field_at(const uint8_t *header, int position, int bytes) {
    int64_t value = 0;
    read_int(&(Cursor){header + position, header + BATCH_HEADER_BYTES}, bytes, &value);
    return value;
}

/* A batch after a gap in the offsets counts only once the next header shows that the two do not overlap. */
static Place walk(Pieces *p, Place sound, int64_t limit, int64_t epoch) {
    Place next = sound;
    while (true) {
        while (p->in.end - p->in.at < BATCH_HEADER_BYTES)
            if (!refill(p)) return sound;
        const uint8_t *header = p->in.at;
        int64_t base = field_at(header, 0, 8), size = field_at(header, LENGTH_AT, 4) + LEADER_EPOCH_AT;
        int64_t delta = field_at(header, LAST_DELTA_AT, 4);
        uint32_t stored_crc = (uint32_t)field_at(header, CRC_AT, 4);
        if (base < next.next_offset) return sound;
        sound = next;
        if (header[MAGIC_AT] != MAGIC || size < BATCH_HEADER_BYTES || size > p->end - sound.position) return sound;
        if (delta < 0 || base >= limit - delta) return sound;
        if (epoch != ANY_EPOCH && field_at(header, LEADER_EPOCH_AT, 4) != epoch) return sound;
        uint64_t crc = UINT32_MAX;
        p->in.at += ATTRIBUTES_AT;
        for (int64_t left = size - ATTRIBUTES_AT; left > 0;) {
            if (p->in.at == p->in.end && !refill(p)) return sound;
            int64_t count = Py_MIN(left, p->in.end - p->in.at);
            crc = extend_crc(crc, p->in.at, count);
            p->in.at += count;
            left -= count;
        }
        if ((uint32_t)~crc != stored_crc) return sound;
        next = (Place){sound.position + size, base + delta + 1};
        if (base == sound.next_offset) sound = next;
    }
}

static bool is_usable() {
    static int usable = -1;
    if (usable < 0 && (usable = has_crc_instruction())) fill_after_lane();
    return usable;
}

static Place pass_over(int fd, Place place, int64_t end, int64_t limit, int64_t epoch) {
    uint8_t *buffer = is_usable() ? malloc(KEPT_BYTES_MAX + PIECE_BYTES) : NULL;
    if (!buffer) return place;
    Pieces pieces = {fd, place.position, end, {buffer, buffer}, buffer};
    Py_BEGIN_ALLOW_THREADS
    place = walk(&pieces, place, limit, epoch);
    Py_END_ALLOW_THREADS
    free(buffer);
    return place;
}
#endif

PyObject *pass_sound_batches(PyObject *, PyObject *args) {
    int fd;
    long long end, limit, epoch;
    Place place;
    if (!PyArg_ParseTuple(args, "iLLLLL", &fd, &place.position, &end, &place.next_offset, &limit, &epoch)) return NULL;
#ifdef KNOWS_CRC_INSTRUCTION
    if (place.position >= 0 && place.position < end && place.next_offset >= 0 && limit >= 0)
        place = pass_over(fd, place, end, limit, epoch);
#endif
    return Py_BuildValue("LL", place.position, place.next_offset);
}

PyObject *pass_sound_bytes(PyObject *, PyObject *args) {
    Py_buffer piece;
    long long limit;
    Place place = {0};
    if (!PyArg_ParseTuple(args, "y*LL", &piece, &place.next_offset, &limit)) return NULL;
#ifdef KNOWS_CRC_INSTRUCTION
    Pieces whole = {-1, piece.len, piece.len, {piece.buf, (const uint8_t *)piece.buf + piece.len}, NULL};
    if (place.next_offset >= 0 && limit >= 0 && is_usable()) place = walk(&whole, place, limit, ANY_EPOCH);
#endif
    PyBuffer_Release(&piece);
    return Py_BuildValue("LL", place.position, place.next_offset);
}
