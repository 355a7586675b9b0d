"""The standard modules that releases exported from `cli.serve`, which now imports them only when needed."""

import shutil
import tempfile

__all__ = ["shutil", "tempfile"]
