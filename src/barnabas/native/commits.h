/* The encoding of coordinators' records. */
#pragma once
#include "fast_path.h"

enum { KEY_TYPE = 1, VALUE_VERSION = 4, TOPIC_ID_BYTES = 16, SHORT_METADATA_MAX = 126 };

#define TOPIC_ID_TAG "\x01\x00\x10" /* one tagged field: tag 0, 16 bytes */

/* Writes a list of (key, value) pairs to an empty writer, as an uncompressed batch without a producer. */
void put_batch(Writer *w, PyObject *pairs, int64_t timestamp, PyObject *crc32c);
