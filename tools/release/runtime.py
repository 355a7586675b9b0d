"""All of a bundle but Barnabas itself: the launcher, a trimmed Python, the dependencies and their licences.

No signed byte of a macOS binary is changed. Bytecode is marked as unchecked, so Python uses it
whatever times the files have.
"""

import re
import shutil
from pathlib import Path

from tools.release import compiler, conda, licenses
from tools.release.strip import strip_debug, strip_other_architectures
from tools.release.targets import BUNDLE_SYSTEM_MIN, Target, this_platform
from tools.release.workspace import CONSTRAINTS, HERE, ROOT, cached, run, run_module

EXTRAS = ("databases", "oauth", "pkcs12", "registry", "testing", "web")

_STDLIB = f"lib/python{conda.BUNDLED_PYTHON}"

_UNUSED_STDLIB = shutil.ignore_patterns(
    "__pycache__", "site-packages", "config-*", "test", "ensurepip", "venv", "pydoc_data", "idlelib",
    "turtle*", "tkinter", "_tkinter.*", "curses", "_curses*", "readline.*",
    "_pyrepl", "dbm", "_dbm.*", "_uuid.*", "_test*", "_ctypes_test.*", "xx*", "_xx*",
    "zstd", "_zstd.*", "_remote_debugging.*", "_wmi.pyd", "winsound.pyd", "*.ico", "*.pdb",
    "instrumented",
)  # fmt: skip
"""`platform` has a fallback for `_wmi`, whose queries can hang, and abort under Wine.

`instrumented` holds copies of Windows modules that were left over from Python's own profiling build.
"""

_LINKED_NAME = re.compile(
    r"lib(?!sqlite|python)[a-z0-9]+(\.so\.\d+|\.\d+\.dylib)|libbz2\.(so\.1\.0|dylib)|libsqlite3\.(so\.0|dylib)"
)
"""The one name of a library by which modules link to it. A bundle has no symbolic links for the others.

The interpreter is linked statically, so nothing needs libpython.
"""

_KERBEROS_PROGRAMS = ("sbin/krb5kdc", "sbin/kdb5_util", "sbin/kadmin.local")
_KERBEROS_LIBRARY = re.compile(
    r"lib(com_err|edit|gssapi_krb5|gssrpc|k5crypto|kadm5srv_mit|kdb5|keyutils|krb5|krb5support|ncurses|tinfo|verto)"
    r"\.so\.\d+"
)

_UNUSED_DLL = re.compile(r"(concrt|vcamp|vccorlib)140\.dll|msvcp140_.*|vcruntime140_threads\.dll")


def interpreter(target: Target) -> str:
    """Return Python's path in a bundle. It is named for `ps`, `top` and the Task Manager."""
    return "python/barnabas-python.exe" if target.os == "windows" else "python/bin/barnabas-python"


def programs(target: Target) -> set[str]:
    """Return the paths of a bundle's executable files."""
    kdc = {f"python/{name}" for name in _KERBEROS_PROGRAMS} if conda.kerberos(target) else set()
    return {target.launcher, interpreter(target), *kdc}


def site_packages(target: Target) -> str:
    return f"python/{'Lib' if target.os == 'windows' else _STDLIB}/site-packages"


def build(target: Target) -> Path:
    return cached(f"runtime-{target.name}", [], lambda folder: _fill(folder, target))


def compile_bytecode(folder: Path, bundle: Path) -> None:
    """Compile a folder of a bundle, with the same version of Python for this machine."""
    own = this_platform()
    python = cached("bytecode-compiler", [], lambda tree: _copy_python(tree, own)) / interpreter(own)
    options = ("-q", "-j0", "--invalidation-mode=unchecked-hash", "-s", bundle)
    run(python, "-I", "-B", "-m", "compileall", *options, folder)


def _fill(bundle: Path, target: Target) -> None:
    if target.os == "windows":
        _copy_windows_python(bundle, target)
    else:
        _copy_python(bundle, target)
        with (bundle / "python" / _STDLIB / "ssl.py").open("a") as module:
            module.write("\n\n" + (HERE / "system_certificates.py.in").read_text())
    if target.os == "linux":
        for binary in (bundle / interpreter(target), *bundle.glob(f"python/{_STDLIB}/lib-dynload/*.so")):
            strip_debug(binary)
    _install_dependencies(bundle / site_packages(target), target)
    if target.os == "macos":
        for binary in (bundle / site_packages(target)).rglob("*.so"):
            strip_other_architectures(binary, target)
    packages = [*conda.runtime(target), *conda.kerberos(target)]
    licenses.collect(bundle / "licenses", packages, bundle / site_packages(target))
    _copy_kerberos(bundle, target)
    compile_bytecode(bundle / "python", bundle)
    (bundle / "bin").mkdir()
    compiler.launcher(target, interpreter(target), bundle / target.launcher)


def _copy_python(bundle: Path, target: Target) -> None:
    python, prefix = bundle / interpreter(target), bundle / "python"
    python.parent.mkdir(parents=True)
    (prefix / "lib").mkdir()
    for package in conda.runtime(target):
        if (package / _STDLIB).is_dir():
            shutil.copy(package / f"bin/python{conda.BUNDLED_PYTHON}", python)
            shutil.copytree(package / _STDLIB, prefix / _STDLIB, ignore=_UNUSED_STDLIB)
        for library in package.glob("lib/lib*"):
            if _LINKED_NAME.fullmatch(library.name):
                shutil.copy(library, prefix / "lib")
    # This file fixes sys.path, and keeps Python from looking for a virtual environment or running `site`.
    paths = (_STDLIB, f"{_STDLIB}/lib-dynload", f"{_STDLIB}/site-packages")
    python.with_suffix("._pth").write_text("".join(f"../{path}\n" for path in paths))


def _copy_kerberos(bundle: Path, target: Target) -> None:
    """Add python-gssapi, and of MIT Kerberos what that and the KDC of a test broker need."""
    without_metadata = shutil.ignore_patterns(
        "__pycache__", "tests", "*-info", "*.c", "*.pyx", "*.pxd", "*.pyi"
    )
    for package in conda.kerberos(target):
        for site in (package / "site-packages", package / _STDLIB / "site-packages"):
            if site.is_dir():
                shutil.copytree(
                    site, bundle / site_packages(target), ignore=without_metadata, dirs_exist_ok=True
                )
        libraries = [one for one in package.glob("lib/lib*") if _KERBEROS_LIBRARY.fullmatch(one.name)]
        others = [package / name for name in (*_KERBEROS_PROGRAMS, "lib/krb5/plugins/kdb/db2.so")]
        for file in filter(Path.exists, [*libraries, *others]):
            copy = bundle / "python" / file.relative_to(package)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)


def _copy_windows_python(bundle: Path, target: Target) -> None:
    """Every DLL goes beside the interpreter, where Windows looks first. The C runtime is part of Windows."""
    python = bundle / interpreter(target)
    python.parent.mkdir()
    for package in conda.runtime(target):
        if (package / "python.exe").exists():
            shutil.copy(package / "python.exe", python)
            for folder in ("Lib", "DLLs"):
                shutil.copytree(package / folder, python.parent / folder, ignore=_UNUSED_STDLIB)
        for library in (*package.glob("*.dll"), *package.glob("Library/bin/*.dll")):
            if not _UNUSED_DLL.fullmatch(library.name):
                shutil.copy(library, python.parent)
    python.with_suffix("._pth").write_text("Lib\nDLLs\nLib\\site-packages\n")


def _install_dependencies(site: Path, target: Target) -> None:
    run_module(
        "uv", "pip", "install", "--quiet", "--only-binary=:all:", "--link-mode=copy", f"--target={site}",
        f"--python-version={conda.BUNDLED_PYTHON}", f"--python-platform={target.uv}",
        f"--constraints={CONSTRAINTS.name}", "--requirements=pyproject.toml",
        *(f"--extra={extra}" for extra in EXTRAS),
        cwd=ROOT, env={"MACOSX_DEPLOYMENT_TARGET": "{}.{}".format(*BUNDLE_SYSTEM_MIN["macos"])},
    )  # fmt: skip
    # The registry uses only the protoc of grpcio-tools. Its wheel lacks the licence, which is that of grpcio.
    (grpcio,), (tools,) = site.glob("grpcio-*.dist-info"), site.glob("grpcio_tools-*.dist-info")
    shutil.copytree(grpcio / "licenses", tools / "licenses", dirs_exist_ok=True)
    for unused in (grpcio, site / "grpc", site / "bin"):
        shutil.rmtree(unused)
    (site / ".lock").unlink(missing_ok=True)
