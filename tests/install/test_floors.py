"""The oldest versions that pyproject.toml allows work, and installing keeps an application's packages."""

import subprocess
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from harness import kerberos, toolchain

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = PROJECT["optional-dependencies"]
REQUIREMENTS = [Requirement(line) for lines in (PROJECT["dependencies"], *EXTRAS.values()) for line in lines]
TEST_TOOLS = """
    aiokafka confluent-kafka fastavro hypothesis kafka-python kio lz4 playwright psutil psycopg2-binary
    pytest pytest-timeout pytest-xdist python-snappy pyyaml zstandard
"""

# Dependencies -> the tests that exercise them, and pytest's -k expression.
# The tests that are left out with `not` need a newer version only for their own code: they read the separate
# stderr of click's CliRunner, or write a Java trust store with cryptography.
USES = {
    "anyio jinja2 starlette": (
        "console/test_pages.py console/test_access.py",
        "paging or bad_input or logout or origin",
    ),
    "avro googleapis-common-protos grpcio-tools jsonschema protobuf": (
        "registry/test_formats.py registry/test_error_types.py redrive/test_protobuf.py",
        "not produce_encodes and not the_commands_and_the_console",
    ),
    "click rich": ("unit/cli/test_configs.py unit/cli/test_commands.py", "not unreachable"),
    "cramjam crc32c": ("unit/protocol/test_compression.py unit/protocol/test_checksum.py", ""),
    "cryptography": ("unit/net/test_tls_stores.py", "not mutated_der"),
    "google-re2 pydantic-core": ("unit/test_regex.py", ""),
    "gssapi": ("kerberos/test_operation.py", "kdc or login_module"),
    "h11 uvicorn": ("unit/operations/web/test_bounded_protocol.py", ""),
    "obstore": ("tiered/test_stores.py", ""),
    "pg8000 pymysql": ("exploration/test_database_readers.py", "generated_keys or stay_text"),
    "prometheus-client": ("server/test_metrics.py", "served or exported or health"),
    "pygal": ("console/test_charts.py", ""),
    "pyjwt": ("security/test_parsers.py security/test_sasl.py", "token or jwks or key_sets"),
    "trustme": ("console/test_access.py", "tls_test_broker"),
    "urllib3": ("security/test_https.py security/test_http_client.py", ""),
    "webencodings": ("unit/test_text_files.py unit/cli/test_text_lines.py", ""),
    "xxhash": ("unit/storage/compaction/test_offset_map.py", ""),
}

pytestmark = pytest.mark.timeout(900)


def floor(requirement):
    (version,) = (one.version for one in requirement.specifier if one.operator == ">=")
    return version


def environment(folder, *packages):
    """Use the oldest Python, since the oldest packages may have no wheels for a newer one."""
    subprocess.check_call([toolchain.oldest_python(), "-m", "venv", folder])
    subprocess.check_call([folder / "bin/pip", "install", "--quiet", *packages])
    return folder / "bin"


@pytest.fixture(autouse=True)
def installed_package_only(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)


def test_every_dependency_has_one_floor_and_tests_that_exercise_it():
    floors = {(requirement.name, floor(requirement)) for requirement in REQUIREMENTS}
    assert sorted(name for name, _ in floors) == sorted(" ".join(USES).split())


@pytest.mark.slow
def test_the_oldest_allowed_dependencies_pass_the_tests_that_use_them(wheel, tmp_path, monkeypatch):
    for name, text in kerberos.build_environment().items():
        monkeypatch.setenv(name, text)
    pins = {f"{requirement.name}=={floor(requirement)}" for requirement in REQUIREMENTS}
    programs = environment(tmp_path, f"{wheel}[{','.join(EXTRAS)}]", *pins, *TEST_TOOLS.split())
    failures = {}
    for names, (files, keywords) in USES.items():
        command = [programs / "pytest", "-p", "no:cacheprovider", "-k", keywords, *files.split()]
        if "pymysql" in names:  # the cases for MariaDB are slow tests
            command.append("--slow")
        done = subprocess.run(command, cwd=ROOT / "tests", capture_output=True, text=True, check=False)
        print(names, done.stdout, done.stderr)
        if done.returncode or " passed" not in done.stdout:
            failures[names] = done.stdout[-500:]
    assert not failures


@pytest.mark.slow
def test_pydantic_2_12_still_works_after_barnabas_is_installed_beside_it(wheel, tmp_path):
    programs = environment(tmp_path, "pydantic==2.12.0")
    subprocess.check_call([programs / "pip", "install", "--quiet", wheel])
    script = (
        "import pydantic\n"
        "from barnabas.base.regex import full_matcher\n"
        "order = pydantic.create_model('Order', id=(int, ...))(id='7')\n"
        "print(pydantic.VERSION, order.id, full_matcher('ord.*')('orders'))"
    )
    assert subprocess.check_output([programs / "python", "-c", script], text=True) == "2.12.0 7 True\n"
    subprocess.check_call([programs / "pip", "check"])
    subprocess.check_call([programs / "barnabas", "run", "--topic", "orders", "--", "true"])
