"""Builds the optional C extension. Everything else is declared in pyproject.toml."""

import sysconfig
from glob import glob

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext


class BuildForStableAbi(build_ext):
    """Python 3.15 adds the platform to the file name, which older versions then do not find."""

    def get_ext_filename(self, fullname: str) -> str:
        return fullname.replace(".", "/") + ".abi3.so"


speedups = Extension(
    "barnabas.native._speedups",
    sources=sorted(glob("src/barnabas/native/*.c")),
    depends=glob("src/barnabas/native/*.h"),
    # The last two make direct calls within it and into Python.
    extra_compile_args=["-std=c23", "-fvisibility=hidden", "-fno-plt"],
    py_limited_api=True,
    optional=True,  # without a C23 compiler the Python implementation runs
)

if sysconfig.get_config_var("Py_GIL_DISABLED"):  # free-threaded builds lack this stable ABI
    setup()
else:
    setup(
        ext_modules=[speedups],
        cmdclass={"build_ext": BuildForStableAbi},
        options={"bdist_wheel": {"py_limited_api": "cp314"}},
    )
