"""A kill between the renames of a compacted segment's files is no damage."""

from tests.damage.files_on_disk import append, create, doctor, segment, served, serving


def test_an_index_that_a_crash_has_left_under_a_temporary_name_needs_no_repair(tmp_path):
    with serving(data := tmp_path / "data") as (_, wire):
        create(wire)
        append(wire, range(100))
    index = segment(data, 30).with_suffix(".timeindex")
    index.rename(f"{index}.swap")
    assert doctor(data)[0] == 1, "no clean shutdown leaves that"
    (data / ".kafka_cleanshutdown").unlink()
    assert doctor(data)[0] == 0
    assert served(data) == list(range(100))
    assert doctor(data)[0] == 0
