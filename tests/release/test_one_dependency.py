"""The examples, installed from a team's repositories as the manual says, by a user without Python."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.etree import ElementTree

import pytest

from harness import toolchain
from harness.libraries import PROGRAMS
from harness.ports import reserved_port
from harness.waiting import poll
from tests.support import release
from tools.release.libraries import semver

GUIDE = (release.ROOT / "docs/guides/distributing.md").read_text()
KERBEROS = release.ROOT / "tests/clients/projects/kerberos"
OAUTH = KERBEROS.with_name("oauth")
PLATFORM = "linux-x86_64"
EXPLORE = "-Dbarnabas.explore -Dbarnabas.explore.kinds=refuse_output -Dbarnabas.explore.report=report.html"

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]

HIDE_PYTHON = """
for path in /usr/bin/python* /usr/local/bin/python* /opt/*/bin/python*; do
  [ ! -f "$path" ] || mount --bind /dev/null "$path"
done
"""
AS_ALPINE = """
mount -t overlay overlay -o "lowerdir=$HOME/alpine:/usr/lib" /usr/lib
mount -t overlay overlay -o "lowerdir=$HOME/alpine:/etc" /etc
"""
"""Adds musl's loader and removes glibc's configuration. The toolchains keep working."""


class User:
    """Runs commands without privileges, in a mount namespace whose Pythons are unreadable."""

    def __init__(self, home, **variables):
        self.home = home
        tools = {
            Path(shutil.which(name) or "/usr/local/go/bin/go").resolve().parent for name in ("go", "node")
        }
        inherited = {
            name: value for name, value in os.environ.items() if re.search("CERT|PROXY", name.upper())
        }
        self.variables = inherited | variables | {
            "HOME": str(home),
            "PATH": os.pathsep.join([*map(str, tools), "/usr/bin", "/bin"]),
            "MAVEN_OPTS": f"-XX:TieredStopAtLevel=1 -Duser.home={home}",
            "GRADLE_USER_HOME": str(home / ".gradle"),
            "NO_COLOR": "1",
        }  # fmt: skip

    def project(self, example, name=None):
        folder = shutil.copytree(release.ROOT / "examples" / example, self.home / (name or example))
        subprocess.run(["chown", "-R", "65534:65534", self.home], check=True)
        return folder

    def start(self, command, folder, *, prelude="", **variables):
        script = f'{HIDE_PYTHON}{prelude}exec {" ".join(release.UNPRIVILEGED)} sh -ec "$0"'
        return subprocess.Popen(
            ["unshare", "--mount", "sh", "-ec", script, command],
            cwd=folder, env=self.variables | variables, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
        )  # fmt: skip

    def run(self, command, folder, *, code=0, **options):
        process = self.start(command, folder, **options)
        output = process.communicate()[0]
        assert process.returncode == code, f"{command}: exit code {process.returncode}\n{output[-6000:]}"
        return output


def commands(heading):
    return re.search(rf"(?s)## {re.escape(heading)}\n.*?```sh\n(.*?)```", GUIDE)[1]


@pytest.fixture(scope="module")
def shared(dist):
    if os.geteuid() or not all(map(shutil.which, ("unshare", "setpriv", *PROGRAMS.values()))):
        toolchain.unavailable("this needs root, util-linux, Maven, Go and npm")
    with release.public_folder() as folder:
        shutil.copytree(dist, folder / "dist").chmod(0o755)
        yield folder


@contextmanager
def verdaccio(shared):
    """Yield the URL of an empty registry. It gets other packages than ours from this machine's registry."""
    program = (
        toolchain.installed_node(Path(__file__).parent, "verdaccio").with_name("node_modules")
        / ".bin/verdaccio"
    )
    upstream = subprocess.check_output(["npm", "config", "get", "registry"], text=True).strip()
    anyone = {"access": "$all", "publish": "$all"}
    config = {
        "storage": str(shared / "verdaccio"),
        "max_body_size": "100mb",
        "uplinks": {"public": {"url": upstream}},
        "packages": {"barnabas-*": anyone, "**": anyone | {"proxy": "public"}},
        "log": {"type": "stdout", "level": "warn"},
    }
    (shared / "verdaccio.json").write_text(json.dumps(config))
    with (
        reserved_port() as port,
        subprocess.Popen([program, "-c", shared / "verdaccio.json", "-l", f"127.0.0.1:{port}"]) as server,
    ):
        try:
            url = f"http://127.0.0.1:{port}"
            poll(
                lambda: urllib.request.urlopen(f"{url}/-/ping").status,
                bool,
                "Verdaccio",
                120,
                retry_on=OSError,
            )
            yield url
        finally:
            server.terminate()


def upload(folder, url):
    variables = os.environ | {"REGISTRY": url, f"npm_config_{url[5:]}/:_authToken": "anonymous"}
    command = ["bash", "-c", commands("Upload")]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def registry(shared):
    with verdaccio(shared) as url:
        done = upload(shared, url)
        assert done.returncode == 0, done.stderr
        yield url


@pytest.fixture(scope="module")
def user(shared):
    with release.public_folder() as parent:
        # Maven's start script cannot take a home with a space.
        home = parent.with_name(parent.name.replace(" ", "-"))
        home.mkdir()
        try:
            yield User(home, RELEASES=(shared / "dist").as_uri())
        finally:
            shutil.rmtree(home)


@pytest.fixture(scope="module")
def java(user):
    folder = user.project("java")
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0" in user.run("mvn -B test", folder)
    user.run("mvn -B -q dependency:build-classpath -Dmdep.outputFile=classpath", folder)
    (folder / "Start.java").write_text(
        "class Start { public static void main(String[] none) {"
        " barnabas.junit.TestBroker.builder().start().close(); } }"
    )
    user.run('javac -cp "$(cat classpath)" Start.java', folder)
    return 'exec java -XX:TieredStopAtLevel=1 -cp ".:$(cat classpath)" Start', folder


@pytest.fixture(scope="module")
def go(user):
    folder = user.project("go", "go-example")  # Go ignores a go.mod in ~/go, which is its GOPATH
    assert re.search(r"ok\s+example/orders", user.run(commands("Go"), folder))
    proxy = commands("Go").splitlines()[0]
    user.run(f"{proxy}; go test -c -o start", folder)
    return f"{proxy}; exec ./start -test.run Lost", folder


@pytest.fixture(scope="module")
def node(user, registry):
    folder = user.project("node")
    output = user.run(commands("Node.js"), folder, REGISTRY=registry)
    assert re.search(r"(?s) pass 2\n.*Tests: +1 passed.*Tests +1 passed", output), output
    return """exec node -e 'require("barnabas-testing").startBroker().then((one) => one.close())'""", folder


@pytest.fixture(params=["java", "go", "node"])
def start(request):
    """A command that starts one broker with a library, and its folder."""
    return request.getfixturevalue(request.param)


def test_the_user_can_reach_no_python_and_no_barnabas(user):
    user.project("kafkajs")
    assert user.run("id -u", user.home) == "65534\n"
    for program in ("python", "python3", "/usr/bin/python3", sys.executable, "barnabas"):
        user.run(f"! {program} --version", user.home)


def test_a_maven_project_passes_a_kerberos_test(user, java):
    folder = user.project("java", "java-kerberos")
    shutil.copy(KERBEROS / "KerberosTest.java", folder / "src/test/java")
    assert "Tests run: 2, Failures: 0, Errors: 0" in user.run("mvn -B test -Dtest=KerberosTest", folder)


def test_a_go_project_passes_a_kerberos_test(user, go):
    folder = user.project("go", "go-kerberos")
    shutil.copy(KERBEROS / "kerberos_test.go", folder)
    proxy, get, *_ = commands("Go").splitlines()
    client = "go mod edit -require github.com/twmb/franz-go/pkg/sasl/kerberos@v1.1.0"
    script = f"{proxy}; {get}; {client}; go mod tidy; go test -v -run Kerberos"
    assert "--- PASS: TestKerberos" in user.run(script, folder)


def test_a_node_project_gets_a_kerberos_login(user, node):
    shutil.copy(KERBEROS / "kerberos.js", node[1])
    assert " pass 2\n" in user.run("node --test kerberos.js", node[1])


def test_a_maven_project_passes_an_oauth_test(user, java):
    folder = user.project("java", "java-oauth")
    shutil.copy(OAUTH / "OAuthTest.java", folder / "src/test/java")
    assert "Tests run: 4, Failures: 0, Errors: 0" in user.run("mvn -B test -Dtest=OAuthTest", folder)


def test_a_go_project_passes_an_oauth_test(user, go):
    folder = user.project("go", "go-oauth")
    shutil.copy(OAUTH / "oauth_test.go", folder)
    proxy, get, *_ = commands("Go").splitlines()
    assert "--- PASS: TestOAuth" in user.run(f"{proxy}; {get}; go mod tidy; go test -v -run OAuth", folder)


def test_a_node_project_passes_an_oauth_test(user, node):
    shutil.copy(OAUTH / "oauth.js", node[1])
    assert " pass 3\n" in user.run("node --test oauth.js", node[1])


def test_maven_downloads_only_this_platforms_bundle(user, java):
    jars = (user.home / ".m2/repository/barnabas").rglob("*.jar")
    names = [f"barnabas-{name}-{release.VERSION}.jar" for name in (f"bundle-{PLATFORM}", "junit")]
    assert sorted(jar.name for jar in jars) == names


def test_the_spring_boot_example_passes(user):
    assert "Tests run: 1, Failures: 0, Errors: 0" in user.run("mvn -B test", user.project("spring-boot"))


def test_the_java_example_passes_with_gradle(user, shared):
    installed = toolchain.conda_program("gradle", "gradle").resolve().parents[1]
    gradle = shutil.copytree(installed, user.home / "gradle-installation") / "bin/gradle"
    folder = user.project("java", "gradle")
    user.run(f"'{gradle}' --no-daemon test", folder, BARNABAS_CACHE=str(folder / "cache"))
    (results,) = folder.glob("build/test-results/test/*.xml")
    assert 'tests="2" skipped="0" failures="0" errors="0"' in results.read_text()
    assert len(bundles(folder / "cache")) == 1


def test_npm_installs_only_this_platforms_bundle_and_needs_no_script(user, node):
    installed = sorted(path.name for path in node[1].glob("node_modules/barnabas*"))
    assert installed == ["barnabas-testing", f"barnabas-testing-{PLATFORM}"]
    for name in installed:
        package = json.loads((node[1] / "node_modules" / name / "package.json").read_text())
        assert (package["version"], package.get("scripts")) == (semver(release.VERSION), None)


def test_no_project_file_has_a_local_path_after_the_installation(java, go, node):
    for file in (java[1] / "pom.xml", java[1] / "build.gradle", go[1] / "go.mod", node[1] / "package.json"):
        assert not re.search(r"file:|\.\./|/tmp/|=>", file.read_text()), file


def bundles(cache):
    return sorted(path.name for path in (cache / "bundles").iterdir())


def new_cache(user, request):
    return user.home / f"cache of {request.node.name}"


def test_processes_of_all_languages_that_start_together_share_one_bundle(user, java, go, node, request):
    cache = new_cache(user, request)
    with ThreadPoolExecutor(9) as pool:
        list(pool.map(lambda start: user.run(*start, BARNABAS_CACHE=str(cache)), [java, go, node] * 3))
    (name,) = bundles(cache)
    assert re.fullmatch(f"barnabas-{release.VERSION}-{PLATFORM}-[0-9a-f]{{16}}", name)


def test_a_process_that_is_killed_while_it_unpacks_leaves_nothing_that_the_next_one_keeps(
    user, start, request
):
    cache = new_cache(user, request)
    with user.start(*start, BARNABAS_CACHE=str(cache)) as process:
        poll(
            lambda: list(cache.glob("bundles/*.*/barnabas-*/bin/barnabas")),
            bool,
            "unpacking",
            120,
            pause_s=0.002,
        )
        os.killpg(process.pid, signal.SIGKILL)
    assert [name.endswith(".claim") for name in bundles(cache)].count(True) == 1
    assert not list(cache.glob("bundles/*/bin")), "it had finished"
    user.run(*start, BARNABAS_CACHE=str(cache))
    (name,) = bundles(cache)
    (cache / "bundles" / name / "bin/barnabas").unlink()  # as by a program that cleans caches
    user.run(*start, BARNABAS_CACHE=str(cache))
    assert bundles(cache) == [name]


def test_a_bundle_with_a_missing_or_short_file_is_unpacked_again(user, start, request):
    cache = new_cache(user, request)
    user.run(*start, BARNABAS_CACHE=str(cache))
    (folder,) = (cache / "bundles").iterdir()
    for pattern, damage in (
        ("python/lib/python3.*/site-packages/barnabas/testing/fork_server.py", Path.unlink),
        ("python/lib/python3.*/site-packages/barnabas/testing/schemas.py", lambda file: os.truncate(file, 9)),
        ("bin/barnabas", lambda file: file.chmod(0o644)),
        ("CONTENTS", lambda file: file.write_text(file.read_text().partition("\n")[0] + "\n")),
    ):
        (file,) = folder.glob(pattern)
        content = file.read_bytes()
        damage(file)
        user.run(*start, BARNABAS_CACHE=str(cache))
        assert (file.read_bytes(), bundles(cache)) == (content, [folder.name])
    (folder / "added").touch()
    user.run(*start, BARNABAS_CACHE=str(cache))
    assert (folder / "added").exists(), "a complete bundle was replaced"


def test_processes_that_start_together_repair_one_bundle(user, java, go, node, request):
    cache = new_cache(user, request)
    user.run(*node, BARNABAS_CACHE=str(cache))
    (folder,) = (cache / "bundles").iterdir()
    shutil.rmtree(next(folder.glob("python/lib/python3.*/encodings")))
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda start: user.run(*start, BARNABAS_CACHE=str(cache)), [java, go, node] * 2))
    assert bundles(cache) == [folder.name]


def test_other_damage_is_reported_with_a_command_that_exists_or_the_folder_to_delete(user, start, request):
    def erase(pattern):
        (file,) = folder.glob(f"python/lib/python3.*/{pattern}")
        file.write_bytes(file.read_bytes()[:16].ljust(file.stat().st_size, b"\0"))
        return user.run(*start, code=1, BARNABAS_CACHE=str(cache))

    cache = new_cache(user, request)
    user.run(*start, BARNABAS_CACHE=str(cache))
    (folder,) = (cache / "bundles").iterdir()
    advice = re.search("`(.*)` shows why", erase("site-packages/barnabas/testing/__pycache__/fork_server.*"))
    assert "bad marshal data" in user.run(f"! {advice[1]}", user.home)
    assert f"delete {folder} to" in erase("encodings/__pycache__/__init__.*")


@pytest.mark.parametrize("home", ["noexec", "missing", "unset"])
def test_without_a_usable_home_the_cache_is_a_private_temporary_folder(user, start, request, home):
    (temporary := new_cache(user, request)).mkdir()
    temporary.chmod(0o1777)
    noexec = "mount -t tmpfs -o noexec,mode=1777 none '{}'\n".format
    prelude = {
        "noexec": noexec(user.home / ".cache"),
        "missing": "export HOME=/nonexistent\n",
        "unset": "unset HOME\n",
    }[home]
    variables = {"TMPDIR": str(temporary), "GOMODCACHE": str(user.home / "go/pkg/mod")}
    command = f"export GOPROXY=off; {start[0][start[0].index('exec ') :]}"

    def run(more="", code=0):
        return user.run(command, start[1], code=code, prelude=prelude + more, **variables)

    output = run(noexec(temporary), code=1)
    assert re.search(r"\(noexec\); BARNABAS_CACHE chooses another folder", output), output
    run()
    cache = temporary / "barnabas-cache-65534"
    assert (len(bundles(cache)), cache.stat().st_mode & 0o777) == (1, 0o700)
    for owner, mode in ((65534, 0o777), (0, 0o700)):
        os.chown(cache, owner, -1)
        cache.chmod(mode)
        assert "is not this user's private folder; BARNABAS_CACHE" in run(code=1)


def test_go_tests_run_offline_after_the_step_that_fetches_the_broker(user, request):
    folder, root = user.project("go", "offline"), new_cache(user, request)
    caches = {"GOPATH": str(root / "modules"), "BARNABAS_CACHE": str(root / "barnabas")}
    proxy, offline = commands("Go").splitlines()[0], "GOPROXY=off go test -count=1 ./..."
    output = user.run(f"{proxy}; go mod tidy; go mod download; {offline}", folder, code=1, **caches)
    assert "first run `go run barnabas.test/barnabastest/fetch`" in output
    user.run("GOPROXY=off go run barnabas.test/barnabastest/fetch", folder, code=1, **caches)
    user.run(f"{proxy}; mv orders_test.go aside; {commands('Testing offline')}", folder, **caches)
    shutil.rmtree(root / "barnabas")
    user.run(f"mv aside orders_test.go; {offline}", folder, **caches)
    shutil.rmtree(root / "barnabas")
    user.run(f"{proxy}; go mod vendor; {commands('Testing offline')}", folder, **caches)
    shutil.rmtree(root / "modules")
    user.run(offline, folder, **caches)


def test_the_upload_stops_at_a_failure_and_can_be_repeated(shared, tmp_path):
    dist = shutil.copytree(shared / "dist/npm", tmp_path / "dist/npm")
    with verdaccio(tmp_path) as url:
        (bundle,) = dist.glob(f"*-{PLATFORM}-*")
        bundle.rename(tmp_path / "aside")
        assert upload(tmp_path, url).returncode != 0
        assert not (tmp_path / "verdaccio/barnabas-testing").exists()
        (tmp_path / "aside").rename(bundle)
        assert upload(tmp_path, url).returncode == 0
        again = upload(tmp_path, url)
        assert (again.returncode, again.stdout.count("is already there")) == (0, len([*dist.glob("*.tgz")]))
        script = dist / "publish.sh"
        script.write_text(re.sub(r"[0-9a-f]{40}", "0" * 40, script.read_text()))
        other = upload(tmp_path, url)
        assert (other.returncode, "has another build" in other.stderr) == (1, True)


def test_without_its_bundle_a_library_warns_that_it_uses_the_path(user, start, shared, request):
    installed = release.unpack(shared / "dist", PLATFORM, user.home / f"for {request.node.name}") / "bin"
    packages = [*user.home.glob("node/node_modules/barnabas-testing-*")]
    packages += user.home.glob(".m2/repository/barnabas/barnabas-bundle-*")
    hide = "".join(f"mount -t tmpfs none '{folder}'\n" for folder in packages)
    command, cache = start[0].replace("$RELEASES", "file:///nowhere"), new_cache(user, request)
    variables = {"BARNABAS_CACHE": str(cache), "GOMODCACHE": str(cache / "go"), "GOPROXY": "off"}
    path = f"{installed}:{user.variables['PATH']}"
    assert "the bundle is missing" in user.run(command, start[1], prelude=hide, PATH=path, **variables)


def test_a_corrupt_archive_and_a_read_only_cache_are_reported(user, start, request):
    assert "BARNABAS_CACHE chooses another folder" in user.run(*start, code=1, BARNABAS_CACHE="/usr/cache")
    cache, name = new_cache(user, request), f"barnabas-{release.VERSION}-{PLATFORM}.tar.gz"
    archives = [*user.home.glob(f"go/pkg/mod/*/*/{name}"), *user.home.glob(f"node/node_modules/*/{name}")]
    archives += user.home.glob(".m2/repository/barnabas/barnabas-bundle-*/*/*.jar")

    def flip():
        for archive in archives:
            content = bytearray(archive.read_bytes())
            content[1_000_000] ^= 1
            archive.write_bytes(content)

    flip()
    try:
        assert "has the wrong checksum" in user.run(*start, code=1, BARNABAS_CACHE=str(cache))
    finally:
        flip()
    assert bundles(cache) == []


def test_the_variable_precedes_the_bundle_and_the_bundle_the_path(user, start):
    (folder := user.home / "other").mkdir(exist_ok=True)
    (folder / "barnabas").write_text("#!/bin/sh\necho the other program >&2\n")
    (folder / "barnabas").chmod(0o755)
    assert "the other program" in user.run(*start, code=1, BARNABAS_BIN=str(folder / "barnabas"))
    user.run(*start, PATH=f"{folder}:{user.variables['PATH']}")


def test_alpine_gets_the_command_that_installs_its_wheel_and_then_uses_the_path(user, start, shared, request):
    (alpine := user.home / "alpine").mkdir(exist_ok=True)
    (alpine / "ld-musl-x86_64.so.1").touch()
    with suppress(FileExistsError):
        os.mknod(alpine / "ld.so.conf", 0o020000, 0)  # an overlay's mark for a deleted file
    output = user.run(*start, code=1, prelude=AS_ALPINE)
    wheel = re.search(r"no bundle for musl-x86_64.*`pipx install '\./(\S+)\[web,registry,testing\]'`", output)
    assert wheel, output
    assert (shared / "dist" / wheel[1]).is_file()
    installed = release.unpack(shared / "dist", PLATFORM, user.home / f"for {request.node.name}") / "bin"
    user.run(*start, prelude=AS_ALPINE, PATH=f"{installed}:{user.variables['PATH']}")


@pytest.mark.parametrize("tool", ["mvn", "gradle"])
def test_one_property_finds_a_listener_that_logs_a_failed_send_and_nothing_in_its_twin(user, tool):
    folder = shutil.copytree(release.ROOT / "tests/clients/projects/explore", user.home / f"explore-{tool}")
    command = "mvn -B"
    if tool == "gradle":
        installed = toolchain.conda_program("gradle", "gradle").resolve().parents[1]
        command = f"'{shutil.copytree(installed, folder / 'installation')}/bin/gradle' --no-daemon"
    subprocess.run(["chown", "-R", "65534:65534", user.home], check=True)
    output = user.run(f"{command} test {EXPLORE}", folder, code=1, BARNABAS_VERSION=release.VERSION)
    assert "[lost]" in output, output
    assert "AliasFor" not in output
    suites = [ElementTree.parse(one).getroot() for one in folder.glob("**/TEST-*.xml")]
    results = {one.get("name"): (one.get("tests"), one.get("failures"), one.get("errors")) for one in suites}
    assert results == {
        "example.CarelessTest": ("1", "1", "0"),
        "example.CarefulTest": ("1", "0", "0"),
        "example.AcceptingTest": ("1", "0", "0"),
    }
    lines = "\n".join(re.findall("explore: .*", output))
    # The lasting refusal is not judged if the listener joined before its first record was written.
    assert re.search(r"3 fault\(s\) tried .* 0 broke it, [01] not judged", lines), lines
    assert "<mark>lost: key ann</mark>" in (folder / "report.html").read_text()
    (failure,) = (one.text for suite in suites for one in suite.iter("failure"))
    replay = failure.partition(f"Replay: {tool} ")[2].partition("\n")[0]
    assert "[lost]" in user.run(f"{command} {replay}", folder, code=1, BARNABAS_VERSION=release.VERSION)


def test_npx_and_go_run_start_the_bundles_command(user, node, go):
    assert release.VERSION in user.run("npx --no -- barnabas --version", node[1])
    user.run("npx --no barnabas run -- sh -c 'exit 7'", node[1], code=7)
    proxy = commands("Go").splitlines()[0]
    command = f"{proxy}; go run barnabas.test/barnabastest/barnabas run -- sh -c 'exit 7'"
    assert "exit status 7" in user.run(command, go[1], code=1)
