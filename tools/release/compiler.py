"""Compiles the extension and the launcher for any platform with `zig cc`, which signs for Apple Silicon."""

from pathlib import Path

from tools.release import conda
from tools.release.targets import Target
from tools.release.workspace import HERE, cached, digest, run_module

_EXTENSION_FLAGS = ("-shared", "-O3", "-DNDEBUG", "-fno-strict-overflow", "-fvisibility=hidden", "-fno-plt")
"""Those of setup.py, and those that setuptools takes from Python."""


def extension(target: Target, sources: Path) -> Path:
    """Return the extension, compiled from a folder of C files."""
    python = conda.headers(target)
    if target.os == "windows":
        name, flags = "_speedups.pyd", [f"-I{python}/include", f"{python}/libs/python3.lib"]
    else:
        name, flags = "_speedups.abi3.so", [f"-I{python}/include/python{conda.OLDEST_PYTHON}"]
    if target.os == "macos":
        flags += ["-undefined", "dynamic_lookup", f"-Wl,-install_name,@rpath/{name}"]
    arguments = [*_EXTENSION_FLAGS, *sorted(file.name for file in sources.glob("*.c")), *flags]
    inputs = [digest(sorted(sources.glob("*.[ch]")), sources)]
    folder = cached(
        f"extension-{target.name}", inputs, lambda out: _compile(target.zig, arguments, sources, out / name)
    )
    return folder / name


def launcher(target: Target, interpreter: str, output: Path) -> None:
    """Compile a bundle's program. `interpreter` is Python's path within the bundle."""
    zig = f"{target.arch}-linux-musl" if target.os == "linux" else target.zig
    source = "launcher_windows.c" if target.os == "windows" else "launcher.c"
    _compile(zig, ["-Os", "-Wall", "-Werror", f'-DINTERPRETER="{interpreter}"', source], HERE, output)


def _compile(zig_target: str, arguments: list[str], cwd: Path, output: Path) -> None:
    run_module("ziglang", "cc", "-std=gnu23", "-target", zig_target, "-s", *arguments, "-o", output, cwd=cwd)
