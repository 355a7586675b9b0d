"""The call of MIT's Kerberos library that python-gssapi does not wrap."""

import ctypes
import os
from itertools import count, takewhile


def default_config_files(extension_path: str) -> tuple[str, ...]:
    """Return the files that the library reads while KRB5_CONFIG is not set; none if it cannot tell.

    Args:
        extension_path: an extension module that links to the library. A lookup also searches its libraries.

    Raises:
        OSError, AttributeError: the module cannot be loaded, or its library is not MIT's.
    """
    library = ctypes.CDLL(extension_path)
    found = ctypes.POINTER(ctypes.c_char_p)()
    if library.krb5_get_default_config_files(ctypes.byref(found)):
        return ()
    paths = tuple(os.fsdecode(path) for path in takewhile(bool, (found[at] for at in count())))
    library.krb5_free_config_files(found)
    return paths
