"""The areas of the slow tests, which `./dev test --area NAME` runs one at a time.

docs/internals/testing.md gives the minutes that each takes. Tests of one group in tests/conftest.py run one
after another, so tests/interop needs several areas.
"""

from pathlib import Path

TESTS = Path(__file__).parent.parent / "tests"

AREAS = {
    "faults": "cluster/test_faults.py",
    "cluster": "cluster",
    "simulation": """
        cluster/test_misbehaving_producers.py cluster/test_recovery.py cluster/test_simulation.py fast_path
        fuzz simulation unit
    """,
    "durability": "crash damage power_loss",
    "repair": """
        damage/test_histories.py damage/test_no_false_alarms.py damage/test_only_proof.py
        damage/test_operator_campaign.py damage/test_real_brokers.py damage/test_second_faults.py
        damage/test_seeded_runs.py
    """,
    "server": "console golden kerberos net redrive registry security server tiered transcripts",
    "limits": "server/test_route_loads.py",
    "partitions": "server/test_most_partitions.py",
    "network": "network",
    "backup": "backup",
    "stuck": "diagnosis",
    "testing": "exploration testing",
    "busy": "testing/test_busy_machine.py",
    "bugs": "bugs",
    "twins": "bugs/test_no_false_alarms.py",
    "java_twins": "bugs/test_no_false_alarms_java.py",
    "pasting": "bugs/test_pasting.py",
    "databases": "bugs/databases",
    "outcomes": "bugs/outcomes",
    "interop": "interop oracle",
    "librdkafka": "interop/test_librdkafka_suite.py",
    "streams": "interop/test_exactly_once_streams.py interop/test_stream_processing.py",
    "takeover": """
        interop/test_consumer_group_takeover.py interop/test_doctor.py interop/test_embedded_controller.py
        interop/test_group_takeover.py interop/test_metadata_takeover.py interop/test_round_trip.py
        interop/test_takeover.py interop/test_takeover_under_load.py interop/test_takeover_variants.py
        interop/test_transaction_takeover.py cluster/test_old_cluster.py
    """,
    "libraries": "clients install release/test_one_dependency.py smoke",
    "floors": "install/test_floors.py",
    "newest": "install/test_newest.py",
    "release": "release",
    "imitations": "platforms",
    "windows": "release/test_wine.py",
    "machine": "machine",
}
"""Area -> its folders and files in tests/. A listed file is not in the area of its folder."""

AREAS_OF_PACKAGE = {
    "admin_socket": "server stuck",
    "backup": "backup",
    "base": "simulation",
    "cli": "server",
    "client": "server interop",
    "cluster": "simulation cluster faults",
    "config": "server",
    "container": "release",
    "controller": "simulation takeover",
    "coordinator": "simulation interop streams",
    "diagnosis": "stuck",
    "exploration": "testing bugs twins",
    "fetch": "simulation server interop",
    "handlers": "limits server interop",
    "launcher": "release",
    "metadata": "simulation takeover",
    "native": "simulation durability",
    "net": "server network",
    "offline": "repair backup",
    "protocol": "simulation interop",
    "quotas": "server",
    "redrive": "server",
    "registry": "server",
    "replica": "simulation cluster faults",
    "security": "server",
    "server": "server cluster",
    "storage": "durability repair simulation",
    "system": "durability imitations",
    "testing": "testing",
    "tiered": "server",
    "timing": "simulation",
    "upkeep": "cluster",
    "web": "server",
}
"""Package -> the areas that are nearest to it, the nearest first. `./dev test --changed` recommends them.

A package within `operations` or `cli` is listed by its own name.
"""

FURTHER_PACKAGES_OF_AREA = {
    "repair": "cluster",
    "stuck": "fetch",
    "takeover": "config",
    "interop": "config",
    "partitions": "handlers metadata",
    "busy": "testing",
    "java_twins": "exploration",
    "pasting": "exploration",
    "databases": "exploration",
    "outcomes": "exploration",
    "librdkafka": "coordinator handlers protocol",
    "libraries": "cli testing",
    "floors": "registry web",
    "newest": "registry web",
    "windows": "system",
    "machine": "container storage system",
}
"""Area -> the packages whose change makes its pass stale, although it is not among their three nearest."""

AREA_OF_PATH = {TESTS / path: area for area, paths in AREAS.items() for path in paths.split()}


def package_of(source: Path) -> str:
    """Return the key in AREAS_OF_PACKAGE of a path within src/barnabas."""
    outer, *inner = source.parts
    return inner[0] if inner and outer in ("cli", "operations") and inner[0] in AREAS_OF_PACKAGE else outer


def packages_near(area: str) -> list[str]:
    nearest_to = [package for package, areas in AREAS_OF_PACKAGE.items() if area in areas.split()]
    return nearest_to + FURTHER_PACKAGES_OF_AREA.get(area, "").split()


def area_of(file: Path) -> str | None:
    return next((AREA_OF_PATH[path] for path in (file, *file.parents) if path in AREA_OF_PATH), None)
