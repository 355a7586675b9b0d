"""Installs what tests need besides Python, such as Apache Kafka's jars and compiled test programs.

Everything is fetched once into a cache outside the checkout, under a lock file. A missing toolchain skips the
test, or fails it with BARNABAS_INTEROP=required, so that CI cannot pass without comparing anything. A Docker
image of Kafka was rejected: it needs a daemon, and the tools and the Java client need the jars anyway.
"""

import contextlib
import fcntl
import functools
import hashlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import NoReturn

import pytest

HARNESS = Path(__file__).parent
TESTS = HARNESS.parent / "tests"
POM = HARNESS / "java" / "pom.xml"
STREAMS_POM = HARNESS / "java" / "streams.pom.xml"
REGISTRY_POM = HARNESS / "java" / "registry.pom.xml"
JAVA_MAJOR_MIN = 25
DOWNLOAD_TIMEOUT_S = 600

JVM_FLAGS = (
    "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto",
    "-Xlog:disable", "-Xlog:all=warning,cds*=off:stderr",
)  # fmt: skip
"""For short-lived programs: only the first compiler tier, and the collector that starts fastest.

By default the JVM logs its own warnings to standard output, which tests parse.
"""

PYTHON_ONLY = ContextVar("python_only", default=False)
"""Set in the quick tier, so that a test which needs a toolchain fails also where that is installed."""


class ToolchainMissingError(Exception):
    """A toolchain is missing. The message says how to install it."""


def required() -> bool:
    """Whether a missing toolchain is a failure: CI sets BARNABAS_INTEROP=required."""
    return os.environ.get("BARNABAS_INTEROP") == "required"


def unavailable(reason: str) -> NoReturn:
    """Skip the running test, or fail it if BARNABAS_INTEROP=required."""
    if required():
        pytest.fail(f"BARNABAS_INTEROP=required, but {reason}", pytrace=False)
    pytest.skip(reason)


def _require_allowed() -> None:
    if PYTHON_ONLY.get():
        pytest.fail("a plain ./dev test has only Python: mark this test `extended`")


def cache_dir() -> Path:
    """Return BARNABAS_CACHE, or else a folder in the user's cache directory."""
    _require_allowed()
    chosen = os.environ.get("BARNABAS_CACHE")
    if chosen:
        path = Path(chosen)
    else:
        path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "barnabas"
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError:
        path = TESTS.parent / ".cache"
        path.mkdir(exist_ok=True)
    return path


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    with (cache_dir() / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


@functools.cache
def java_command() -> str:
    """Return the path of a `java` of at least JAVA_MAJOR_MIN, or raise ToolchainMissingError."""
    _require_allowed()
    home = os.environ.get("JAVA_HOME")
    java = shutil.which("java", path=f"{home}/bin") if home else None
    java = java or shutil.which("java")
    if java is None:
        raise ToolchainMissingError(f"there is no java (install a JDK of at least {JAVA_MAJOR_MIN})")
    version = java_version(java)
    major = re.search(r'version "(\d+)', version)
    if major is None or int(major[1]) < JAVA_MAJOR_MIN:
        raise ToolchainMissingError(f"the tests need Java >= {JAVA_MAJOR_MIN}, {java} says {version!r}")
    return java


@functools.cache
def old_java_command() -> str:
    """Return a Java 17 for Kafka's old releases, whose SASL calls an API that Java 24 has disabled.

    Raises ToolchainMissingError.
    """
    _require_allowed()
    installed = next(Path("/usr/lib/jvm").glob("*-17-*/bin/java"), None)
    return str(installed or conda_program("openjdk=17", "java"))


@functools.cache
def java_version(java: str) -> str:
    return subprocess.run([java, "-version"], capture_output=True, text=True, check=True, timeout=60).stderr


def kafka_jars() -> Path:
    """Return the folder of Apache Kafka's jars, fetched once by Maven. Raises ToolchainMissingError."""
    return _jars("kafka-jars", POM)


def release_jars(version: str, *artifacts: str) -> Path:
    """Return the folder of some of Apache Kafka's artifacts in any release, with their dependencies."""
    others = "".join(
        f"<dependency><groupId>org.apache.kafka</groupId><artifactId>{one}</artifactId>"
        f"<version>{version}</version></dependency>"
        for one in artifacts
    )
    text = re.sub(r"(?s)<dependency>.*kafka\.version}</version>\s*</dependency>", others, POM.read_text())
    with tempfile.TemporaryDirectory() as folder:
        pom = Path(folder, f"{artifacts[0]}-{version}.pom.xml")
        pom.write_text(text)
        return _jars(f"{artifacts[0]}-{version}", pom)


def _jars(name: str, pom: Path) -> Path:
    java_command()
    stamp = hashlib.sha256(pom.read_bytes()).hexdigest()[:12]
    target = cache_dir() / f"{name}-{stamp}"
    if target.is_dir():
        return target
    with locked("maven"):
        if target.is_dir():
            return target
        maven = shutil.which("mvn")
        if maven is None:
            raise ToolchainMissingError("there is no mvn (install Maven 3.10 or later)")
        partial = target.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        command = [maven, "-q", "-B", "-f", str(pom), "dependency:copy-dependencies"]
        command += ["-DincludeScope=runtime", f"-DoutputDirectory={partial}"]
        try:
            done = subprocess.run(
                command, capture_output=True, text=True, check=False, timeout=DOWNLOAD_TIMEOUT_S
            )
        except subprocess.TimeoutExpired:
            raise ToolchainMissingError(f"Maven did not finish within {DOWNLOAD_TIMEOUT_S} s") from None
        if done.returncode != 0:
            raise ToolchainMissingError(
                f"Maven could not fetch what {pom.name} names:\n{(done.stdout + done.stderr)[-2000:]}"
            )
        partial.rename(target)
    return target


def kafka_classpath() -> str:
    """Return Apache Kafka's class path, in a fixed order: a shared class archive depends on it."""
    return ":".join(str(jar) for jar in sorted(kafka_jars().glob("*.jar")))


def streams_classpath() -> str:
    """Return Kafka Streams' class path, which is separate from the broker's."""
    return ":".join(str(jar) for jar in sorted(_jars("streams-jars", STREAMS_POM).glob("*.jar")))


def registry_classpath() -> str:
    """Return the class path of a Java serializer that uses a schema registry."""
    return ":".join(str(jar) for jar in sorted(_jars("registry-jars", REGISTRY_POM).glob("*.jar")))


def compiled_java(folder: Path, classpath: Callable[[], str] = kafka_classpath) -> Path:
    """Compile a folder's .java files once; return the class folder. Raises ToolchainMissingError."""
    sources = sorted(folder.glob("*.java"))
    own_pom = {streams_classpath: STREAMS_POM, registry_classpath: REGISTRY_POM}.get(classpath)
    poms = POM.read_bytes() + (own_pom.read_bytes() if own_pom else b"")
    digest = hashlib.sha256(b"\0".join(source.read_bytes() for source in sources) + poms)
    target = cache_dir() / f"java-classes-{folder.name}-{digest.hexdigest()[:12]}"
    if target.is_dir():
        return target
    with locked("java-classes"):
        if target.is_dir():
            return target
        javac = shutil.which("javac")
        if javac is None:
            raise ToolchainMissingError("there is no javac, only a JRE")
        partial = target.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        command = [javac, "-Xlint:all,-processing,-path", "-proc:none", "--release", str(JAVA_MAJOR_MIN)]
        command += ["-cp", classpath(), "-d", str(partial), *map(str, sources)]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
        if done.returncode != 0:
            raise AssertionError(f"javac refused {folder}:\n{done.stdout}{done.stderr}")
        partial.rename(target)
    return target


def shared_archive_flags(name: str) -> list[str]:
    """Return the flags for a shared class archive, which halves JVM startup time.

    The first run with a name writes the archive on exit, and later runs map it. An archive is specific to one
    class path and JVM.
    """
    java = java_command()
    identity = hashlib.sha256((java_version(java) + kafka_classpath()).encode()).hexdigest()[:12]
    archive = cache_dir() / f"{name}-{identity}.jsa"
    if archive.exists():
        return [f"-XX:SharedArchiveFile={archive}"]
    # Concurrent first runs write separate files; publish_archives() keeps one.
    return [f"-XX:ArchiveClassesAtExit={archive}.{os.getpid()}"]


def publish_archives(*, whole: bool = True) -> None:
    """Rename the archives that this process's JVMs wrote, so that later JVMs find them.

    Args:
        whole: False deletes them instead, because a killed JVM may have left a partial one.
    """
    for path in cache_dir().glob(f"*.jsa.{os.getpid()}"):
        if whole:
            path.rename(path.with_suffix(""))
        else:
            path.unlink()


GO_BUILD_TIMEOUT_S = 600


def built_go(folder: Path, module: str = "go") -> Path:
    """Build a Go program once with MODULE.mod, and return its path. Raises ToolchainMissingError."""
    sources = sorted([*folder.glob("*.go"), folder / f"{module}.mod", folder / f"{module}.sum"])
    digest = hashlib.sha256(b"\0".join(source.read_bytes() for source in sources)).hexdigest()[:12]
    target = cache_dir() / f"go-{folder.name}-{digest}"
    if target.exists():
        return target
    with locked("go-build"):
        if target.exists():
            return target
        go = shutil.which("go") or shutil.which("go", path="/usr/local/go/bin")
        if go is None:
            raise ToolchainMissingError("there is no go (install Go 1.27 or later)")
        partial = target.with_suffix(".partial")
        try:
            done = subprocess.run(
                [go, "build", f"-modfile={module}.mod", "-o", str(partial), "."],
                cwd=folder,
                capture_output=True,
                text=True,
                check=False,
                timeout=GO_BUILD_TIMEOUT_S,
            )
        except subprocess.TimeoutExpired:
            raise ToolchainMissingError(f"go build did not finish within {GO_BUILD_TIMEOUT_S} s") from None
        if done.returncode != 0:
            raise ToolchainMissingError(f"go build failed in {folder}:\n{done.stderr[-2000:]}")
        partial.rename(target)
    return target


NPM_TIMEOUT_S = 900

NATIVE_DEBIAN_PACKAGES = ("g++", "make", "pkg-config", "zlib1g-dev", "libzstd-dev", "libssl-dev")
"""The Debian packages needed to build librdkafka."""


@functools.cache
def conda_program(package: str, program: str, folder: Path | None = None) -> Path:
    """Return the path of a conda-forge program, installed once in `folder` or else in the cache.

    Raises ToolchainMissingError.
    """
    name = f"conda-{package}".replace("=", "-").replace(" ", "-")  # `env` takes such a path for a variable
    target = (folder or cache_dir()) / name
    with locked(target.name):
        if not (target / "installed").exists():
            if shutil.which("micromamba") is None:
                raise ToolchainMissingError(f"there is no micromamba to install {package} from conda-forge")
            shutil.rmtree(target, ignore_errors=True)
            command = [
                "micromamba",
                "create",
                "--quiet",
                "--yes",
                "--override-channels",
                "--channel=conda-forge",
            ]
            build([*command, "--prefix", str(target), *package.split()], cache_dir())
            (target / "installed").touch()
    return target / "bin" / program


def promtool() -> str:
    """Return promtool, which conda-forge lacks. Debian's package is only unpacked, so it starts no server."""
    target = cache_dir() / "debian-promtool"
    search = os.pathsep.join([os.environ["PATH"], f"{target}/usr/bin"])
    with locked(target.name):
        if not shutil.which("promtool", path=search) and shutil.which("apt-get"):
            target.mkdir(exist_ok=True)
            script = "(apt-get download promtool || apt-get download prometheus) && dpkg -x prom*.deb ."
            build(["sh", "-c", script], target)
    if found := shutil.which("promtool", path=search):
        return found
    raise ToolchainMissingError("there is no promtool, which comes with Prometheus")


def chromium() -> str:
    """Return a Chromium. The headless shell needs less than half the CPU time, as it opens no windows."""
    for name in ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"):
        if found := shutil.which(name):
            return found
    raise ToolchainMissingError("there is no Chromium (Debian: apt-get install chromium-headless-shell)")


def has_header(name: str) -> bool:
    """Whether there is a C compiler that finds a header file."""
    command = ["cc", "-E", "-include", name, "-x", "c++" if name.startswith("rapidjson") else "c", os.devnull]
    return (
        bool(shutil.which("cc")) and not subprocess.run(command, capture_output=True, check=False).returncode
    )


def installed_node(folder: Path, name: str) -> Path:
    """Install NAME.package.json's packages and the folder's scripts into the cache; return NAME.js's path.

    Building native modules that have no binary takes minutes, once. Raises ToolchainMissingError.
    """
    package = folder / f"{name}.package.json"
    programs = sorted(folder.glob("*.js"))
    # librdkafka leaves out a codec whose headers are missing, so installing them must cause a rebuild.
    recipe = package.read_bytes() + (b"zstd" if has_header("zstd.h") else b"")
    content = b"\0".join([recipe, *(source.read_bytes() for source in programs)])
    target = cache_dir() / f"node-{name}-{hashlib.sha256(content).hexdigest()[:12]}"
    packages = cache_dir() / f"node-{name}-packages-{hashlib.sha256(recipe).hexdigest()[:12]}"
    with locked(f"node-{name}"):
        if not packages.is_dir():
            _npm_install(package, packages)
        if not target.is_dir():
            partial = target.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            for program in programs:
                shutil.copy(program, partial)
            (partial / "node_modules").symlink_to(packages / "node_modules")
            partial.rename(target)
    return target / f"{name}.js"


def _npm_install(package: Path, target: Path) -> None:
    npm, node = shutil.which("npm"), shutil.which("node")
    if npm is None or node is None:
        raise ToolchainMissingError("there is no node with npm (install Node.js 26 or later)")
    partial = target.with_suffix(".partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir()
    shutil.copy(package, partial / "package.json")
    headers = Path(node).resolve().parent.parent
    # These stop node-gyp from downloading headers, and librdkafka from downloading zlib.
    environment = {**os.environ, "npm_config_nodedir": str(headers), "CKJS_LINKING": "dynamic"}
    # Tests put little load on these clients, and optimizing librdkafka takes most of the build's time.
    environment |= dict.fromkeys(("CFLAGS", "CXXFLAGS"), "-O0 -g0")
    command = [npm, "install", "--no-package-lock", "--no-audit", "--no-fund"]
    try:
        done = subprocess.run(
            command,
            cwd=partial,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=NPM_TIMEOUT_S,
        )
    except subprocess.TimeoutExpired:
        raise ToolchainMissingError(f"npm did not finish within {NPM_TIMEOUT_S} s") from None
    if done.returncode != 0:
        raise ToolchainMissingError(
            f"npm could not install {package.name} (a native module needs, on Debian as root: "
            f"apt-get install {' '.join(NATIVE_DEBIAN_PACKAGES)}):\n{done.stderr[-2000:]}"
        )
    partial.rename(target)


LIBRDKAFKA_BUILD_TIMEOUT_S = 1800


def built_librdkafka_tests(node_folder: Path) -> Path:
    """Build librdkafka's test program from Confluent's npm package, and return its folder.

    It takes minutes, once. Raises ToolchainMissingError.
    """
    program = installed_node(node_folder, "confluent")
    package = program.parent / "node_modules" / "@confluentinc" / "kafka-javascript"
    sources = (package / "deps" / "librdkafka").resolve()
    if not has_header("rapidjson/rapidjson.h"):  # some tests would silently be left out
        raise ToolchainMissingError("librdkafka's tests need RapidJSON: apt-get install rapidjson-dev")
    configure = [
        "./configure",
        "--disable-curl",
        "--disable-gssapi",
        "--disable-ssl",
        "--disable-optimization",
        "--CXXFLAGS=-Wno-template-body",  # or GCC 15 and later reject an unused template of RapidJSON 1.1
    ]
    digest = hashlib.sha256(f"{sources}{configure}".encode()).hexdigest()[:12]
    target = cache_dir() / f"librdkafka-tests-{digest}"
    with locked("librdkafka-tests"):
        if target.is_dir():
            return target / "tests"
        partial = target.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        shutil.copytree(sources, partial, symlinks=True)
        for command in (
            configure,
            ["make", "-j2", "-C", "src"],
            ["make", "-j2", "-C", "src-cpp"],
            ["make", "-j2", "-C", "tests", "build"],
        ):
            build(command, partial)
        partial.rename(target)
    return target / "tests"


def build(command: list[str], folder: Path) -> None:
    """Run a step of an installation in `folder`. Raises ToolchainMissingError."""
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            capture_output=True,
            text=True,
            check=False,
            timeout=LIBRDKAFKA_BUILD_TIMEOUT_S,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ToolchainMissingError(f"{' '.join(command)}: {error}") from None
    if done.returncode != 0:
        raise ToolchainMissingError(
            f"{' '.join(command)} failed (needs, on Debian as root: "
            f"apt-get install {' '.join(NATIVE_DEBIAN_PACKAGES)}):\n{done.stderr[-2000:]}"
        )


def oldest_python() -> Path:
    """Return the oldest supported interpreter. Raises ToolchainMissingError."""
    return conda_program("python=3.14", "python3")


def installed_python(*requirements: str, wheels_for: str = sysconfig.get_python_version()) -> Path:
    """Install `requirements` once and return their folder for PYTHONPATH. Raises ToolchainMissingError.

    Args:
        wheels_for: a version of Python. Any other version can use only the wheels' pure Python code.
    """
    target = cache_dir() / "-".join(("python", wheels_for, *requirements))
    with locked("python-packages"):
        if not target.is_dir():
            partial = target.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            options = ["--no-deps", "--only-binary=:all:", f"--python-version={wheels_for}"]
            options.append(f"--target={partial}")
            build([sys.executable, "-m", "pip", "install", *options, *requirements], cache_dir())
            partial.rename(target)
    return target


def kafka_python_sources() -> Path:
    """Return the unpacked sdist of the installed kafka-python version. Raises ToolchainMissingError."""
    version = importlib.metadata.version("kafka-python")
    target = cache_dir() / f"kafka-python-{version}"
    with locked("kafka-python"):
        if target.is_dir():
            return target
        partial = target.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir()
        build(
            [
                sys.executable, "-m", "pip", "download", "--quiet", "--no-deps",
                "--no-binary", "kafka-python", f"kafka-python=={version}", "--dest", str(partial),
            ],
            partial,
        )  # fmt: skip
        (archive,) = partial.glob("*.tar.gz")
        with tarfile.open(archive) as packed:
            packed.extractall(partial)
        (partial / f"kafka_python-{version}").rename(target)
        shutil.rmtree(partial)
    return target
