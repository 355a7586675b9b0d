"""This machine's bundle in the worst place: read-only, behind a link, with another Python's variables set."""

import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig

import pytest

from tests.support import release
from tests.support.release import ROOT, UNPRIVILEGED

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.xdist_group("release"),
    pytest.mark.skipif(sys.platform != "linux", reason="uses Linux's tools"),
]

POISON = "raise SystemExit('Traceback: imported from outside the bundle')"


@pytest.fixture(scope="module")
def bundle(dist):
    with release.public_folder() as folder:
        top = release.unpack(dist, f"linux-{platform.machine()}", folder)
        for number, path in enumerate([*top.rglob("*"), top]):
            os.utime(path, (0, number * 1000))
            path.chmod(path.stat().st_mode & 0o555)
        (folder / "link").symlink_to(top.relative_to(folder) / "bin/barnabas")
        for name in ("barnabas", "json", "sitecustomize", "encodings"):
            (folder / f"{name}.py").write_text(POISON)
        (folder / "pyvenv.cfg").write_text("home = /nowhere\n")
        yield top


def foreign_variables(folder):
    """Variables of which most would stop an interpreter that obeyed them."""
    paths = ("HOME", "PATH", "USERBASE", "PYCACHEPREFIX", "PLATLIBDIR")
    invalid = ("MALLOC", "UTF8", "HASHSEED", "IOENCODING", "TRACEMALLOC", "INTMAXSTRDIGITS", "_GIL")
    enabled = ("INSPECT", "OPTIMIZE", "DEVMODE", "VERBOSE")
    return [
        *(f"PYTHON{name}={folder}" for name in paths),
        *(f"PYTHON{name}=invalid" for name in invalid),
        *(f"PYTHON{name}=1" for name in enabled),
        "LANG=C.UTF-8",
        "PATH=/nowhere",
    ]


def as_user(bundle, *variables):
    folder = bundle.parent
    env = ["env", "-i", f"--chdir={folder}", *foreign_variables(folder), *variables]
    return [*UNPRIVILEGED, *env, folder / "link"]


def python_of(bundle, program, *arguments, **options):
    command = [bundle / "python/bin/barnabas-python", "-I", "-B", "-c", program, *arguments]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False, **options).stdout


def test_the_smoke_suite_passes_for_an_unprivileged_user(bundle):
    release.smoke(*as_user(bundle, f"PYTHONEXECUTABLE={bundle.parent}/python"))


def test_run_passes_on_the_users_environment_and_none_of_its_own(bundle):
    def variables(*command, **options):
        printed = subprocess.check_output([*command, "run", "--", shutil.which("env")], text=True, **options)
        return dict(line.split("=", 1) for line in printed.splitlines())

    given = dict(one.split("=", 1) for one in foreign_variables(bundle.parent))
    without_bundle = variables(sys.executable, "-m", "barnabas", env={"LANG": "C.UTF-8"})
    passed_on = variables(*as_user(bundle))
    assert passed_on.keys() == given.keys() | without_bundle.keys()
    assert passed_on.items() >= given.items()


def test_it_has_sender_threads_and_detects_cold_reads(bundle, tmp_path):
    """Runs the tests of both in the bundle's Python, which borrows pytest from this environment."""
    program = """if True:
        import os, sys
        from barnabas.net import bulk_send
        from barnabas.system.disk import OsDisk
        assert bulk_send.__file__.startswith(sys.argv[3]) and bulk_send.send_spans
        file = OsDisk().open(sys.argv[2], create=True)
        file.write_at(0, [bytes(64 << 20)])
        os.fsync(file.fileno())
        print("written:", file.try_read_at(0, 1), file.is_cached(0, 64 << 20))
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        print("evicted:", any(file.try_read_at(at << 20, 1) is None for at in range(0, 64, 8)))
        sys.path.append(sys.argv[1])
        import pytest
        pytest.main(["--noconftest", "--disable-plugin-autoload", "-ppytest_timeout", "-pno:cacheprovider",
                     "-pno:debugging", "tests/net/test_bulk_send.py"])  # a bundle cannot import pdb
    """
    printed = python_of(bundle, program, sysconfig.get_path("purelib"), tmp_path / "log", bundle, cwd=ROOT)
    assert "written: bytearray(b'\\x00') True\nevicted: True\n" in printed
    assert re.search(r"^\d+ passed in", printed, re.MULTILINE), printed


def test_every_module_of_barnabas_imports(bundle):
    program = """if True:
        import barnabas, importlib, pkgutil
        for module in pkgutil.walk_packages(barnabas.__path__, "barnabas."):
            try:
                importlib.import_module(module.name)
            except ImportError as error:
                print(error.name)
        print("done")
    """
    assert set(python_of(bundle, program).split()) <= {"done", "pytest", "_pytest", "obstore", "re2"}
    assert python_of(bundle, program).endswith("done\n")


def test_it_trusts_the_systems_certificates_unless_a_variable_names_others(bundle):
    program = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"
    assert int(python_of(bundle, program, env={})) > 0
    assert int(python_of(bundle, program, env={"SSL_CERT_FILE": os.devnull})) == 0


def test_a_missing_extra_is_not_to_be_installed_into_the_bundle(bundle):
    settings = ["remote.log.storage.system.enable=true", "remote.log.storage.url=s3://bucket"]
    command = [*as_user(bundle), "serve", "--ephemeral", "--listen=0", *(f"--override={s}" for s in settings)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode != 0
    assert "the tiered extra, which a bundle lacks" in done.stderr


def test_a_copied_launcher_says_what_is_missing(bundle, tmp_path):
    done = subprocess.run([shutil.copy(bundle / "bin/barnabas", tmp_path)], capture_output=True, check=False)
    assert done.returncode == 126
    assert b"link to bin/barnabas instead of copying it" in done.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="chroot needs root")
def test_without_glibc_the_launcher_names_the_wheel(bundle):
    done = subprocess.run(["chroot", bundle, "/bin/barnabas"], capture_output=True, check=False)
    assert done.returncode == 126
    assert b"install the musllinux wheel" in done.stderr
