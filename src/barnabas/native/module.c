/* The module definition. */
#include "speedups.h"

static PyMethodDef functions[] = {
    {"walk_records", walk_records, METH_VARARGS, "See protocol/record_walk.py."},
    {"find_record", find_record, METH_VARARGS, "See protocol/record_walk.py."},
    {"may_have_key", may_have_key, METH_VARARGS, "See protocol/record_walk.py."},
    {"may_start_with_zero", may_start_with_zero, METH_VARARGS, "See protocol/record_walk.py."},
    {"pass_sound_batches", pass_sound_batches, METH_VARARGS, "See storage/verifier.py."},
    {"pass_sound_bytes", pass_sound_bytes, METH_VARARGS, "See storage/batch_reader.py."},
    {"map_plain_batches", map_plain_batches, METH_VARARGS, "See storage/compaction/offset_map.py."},
    {"filter_plain_batches", filter_plain_batches, METH_VARARGS, "See storage/compaction/offset_map.py."},
    {"map_keys", map_keys, METH_VARARGS, "See storage/compaction/record_work.py."},
    {"move_keys", move_keys, METH_VARARGS, "See storage/compaction/record_work.py."},
    {"judge_records", judge_records, METH_VARARGS, "See storage/compaction/record_work.py."},
    {"keep_records", keep_records, METH_VARARGS, "See storage/compaction/record_work.py."},
    {"encode_fetch_response", encode_fetch_response, METH_VARARGS, "See fetch/response.py."},
    {"encode_produce_response", encode_produce_response, METH_VARARGS, "See handlers/api/api_00_produce.py."},
    {"decode_message", decode_message, METH_VARARGS, "See protocol/native_decoder.py."},
    {"encode_offset_commit", encode_offset_commit, METH_VARARGS, "See coordinator/groups/record_codec.py."},
    {"encode_records", encode_records, METH_O, "See protocol/record_batch_builder.py."},
    {"pack_producers", pack_producers, METH_O, "See storage/producer_state/entry.py."},
    {"decode_header", (PyCFunction)(void (*)(void))decode_header, METH_FASTCALL, "See protocol/frames.py."},
    {"count_request", (PyCFunction)(void (*)(void))count_request, METH_FASTCALL, "See handlers/request_times.py."},
    {"produce", produce, METH_VARARGS, "See handlers/fast_produce.py."},
    {"append_fetched", append_fetched, METH_VARARGS, "See replica/grants.py."},
    {"append_built", append_built, METH_VARARGS, "See replica/grants.py."},
    {"append_records", append_records, METH_VARARGS, "See replica/grants.py."},
    {"decode_fetch", decode_fetch, METH_VARARGS, "See fetch/fast_fetch.py."},
    {"decode_fetch_topics", decode_fetch_topics, METH_VARARGS, "See fetch/fast_fetch.py."},
    {"fetch", fetch, METH_VARARGS, "See fetch/fast_fetch.py."},
    {"available_bytes", available_bytes, METH_VARARGS, "See fetch/fast_fetch.py."},
    {"encode_latest_offsets", encode_latest_offsets, METH_VARARGS, "See handlers/api/api_02_list_offsets.py."},
    {"decode_committer", decode_committer, METH_VARARGS, "See handlers/fast_commits.py."},
    {"encode_commit", encode_commit, METH_VARARGS, "See handlers/fast_commits.py."},
    {"replay_commit", replay_commit, METH_VARARGS, "See handlers/fast_commits.py."},
#ifdef __linux__
    {"send_spans", send_spans, METH_VARARGS, "See net/bulk_send.py."},
    {"read_nowait", read_nowait, METH_VARARGS, "See system/features.py."},
#endif
    {NULL, NULL, 0, NULL},
};

static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_speedups", .m_methods = functions};

PyMODINIT_FUNC PyInit__speedups() { return PyModuleDef_Init(&definition); }
