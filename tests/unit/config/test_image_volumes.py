"""The image uses the one directory that holds data, and never stores data beside an unused volume."""

import os
import random
import re

import pytest

from barnabas.config.settings import SettingsError, load_settings
from barnabas.config.sources import BUILT_IN

OWN = "/var/lib/barnabas"
PLACES = {
    "/var/lib/kafka/data": ["/var/lib/kafka/data"],
    "/bitnami": ["/bitnami/kafka/data"],
    "/tmp/kafka-logs": ["/tmp/kafka-logs"],
    "/kafka": ["/kafka/data", "/kafka/kafka-logs-a1", "/kafka/kafka-logs-b2"],
}


def log_dir(mounts, data=(), chosen=None, *, files=(), own_volume="0a" * 32, kind="ext4"):
    """Return the log directory in a container with these volumes, and with data in these directories."""
    texts = dict.fromkeys([*files, *(f"{path}/meta.properties" for path in data)], "")
    texts["/proc/self/mounts"] = f"a / overlay rw\na {OWN} ext4 rw\n" + "".join(
        f"a {mount} {kind} rw\n" for mount in mounts
    )
    texts["/proc/self/mountinfo"] = f"2 1 8:1 /volumes/{own_volume}/_data {OWN} rw\n"

    def read_text(path):
        if path not in texts:
            raise FileNotFoundError
        return texts[path]

    def list_dir(path):
        return [os.path.relpath(name, path).split("/")[0] for name in texts if name.startswith(f"{path}/")]

    environ = {"BARNABAS_IMAGE": "1"} | ({"KAFKA_LOG_DIRS": chosen} if chosen else {})
    settings = load_settings(
        environ=environ, read_text=read_text, list_dir=list_dir, data_dir=(OWN, BUILT_IN)
    )
    return settings.log_dirs[0]


def test_data_is_never_hidden_and_each_refusals_advice_starts():
    rng = random.Random(1)
    for _ in range(150):
        mounts = [mount for mount in PLACES if rng.random() < 0.5]
        data = [
            path for path in (OWN, *(one for mount in mounts for one in PLACES[mount])) if rng.random() < 0.3
        ]
        if len(data) > 1:
            with pytest.raises(SettingsError, match="hold a broker's data") as raised:
                log_dir(mounts, data)
            for named in re.match(r"both (\S+) and (\S+) ", str(raised.value)).groups():
                assert log_dir(mounts, data, named) in data
        else:
            assert log_dir(mounts, data) == (data or [PLACES[mount][0] for mount in mounts] or [OWN])[0]
        if mounts:
            with pytest.raises(SettingsError, match="/tmp/logs is on no volume") as raised:
                log_dir(mounts, data, "/tmp/logs")
            advised = re.search(r"KAFKA_LOG_DIRS=([^,]+)", str(raised.value))[1]
            assert log_dir(mounts, data, advised).startswith(tuple(mounts))
        else:
            assert log_dir(mounts, data, "/tmp/logs") == "/tmp/logs"


def test_a_volume_on_another_usual_folder_is_used_if_it_holds_data_and_else_needs_a_decision():
    volume = "/opt/kafka/data"
    assert log_dir([volume], [volume]) == volume
    with pytest.raises(SettingsError, match=f"Set KAFKA_LOG_DIRS={volume}, or KAFKA_LOG_DIRS={OWN} if"):
        log_dir([volume])
    assert (log_dir([volume], chosen=volume), log_dir([volume], chosen=OWN)) == (volume, OWN)
    assert log_dir([volume], [OWN]) == log_dir([volume], own_volume="mine") == OWN


def test_a_volume_that_the_user_gave_the_own_directory_is_a_data_volume():
    with pytest.raises(SettingsError, match=f"the volume of {OWN} is not used"):
        log_dir([], chosen="/tmp/logs", own_volume="mine")


@pytest.mark.parametrize("chosen", [None, "/tmp/logs"])
def test_a_volume_with_other_files_or_in_memory_is_no_data_volume(chosen):
    assert log_dir(["/data"], chosen=chosen, files=["/data/orders.csv"]) == (chosen or OWN)
    assert log_dir(["/data"], chosen=chosen, kind="tmpfs") == (chosen or OWN)
