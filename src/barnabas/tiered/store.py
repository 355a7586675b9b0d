"""The operations that tiered storage needs of an object store. All of them block.

Objects are small and written with one request: a killed multipart upload would leave parts that obstore can
neither list nor abort. `file://` does not use obstore, whose local store does not promise to sync.

A proxy in front of a store can respond in its place, with a 404 or with a maintenance page and status 200.
obstore takes such a page for an object, an empty listing or a successful write. So only the store's own error
code proves that an object is missing, and only an entry in a listing proves that it is there.
"""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from http.client import responses
from pathlib import Path
from typing import Any, Final, Protocol
from urllib.parse import urlsplit

from barnabas.storage.checkpoints.directory_checkpoints import make_dirs_durably
from barnabas.system import file_calls
from barnabas.system.disk import Buffer, OsDisk
from barnabas.system.extras import install_hint
from barnabas.system.modes import closed_opener

NOT_THE_STORE: Final = "a proxy or another server seems to respond in place of the store"
_RETRIES_MAX: Final = 3
_ENDPOINT_VARIABLES: Final = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}
_CLOUD_ENDPOINTS: Final = {
    "s3": "https://s3.amazonaws.com",
    "gs": "https://storage.googleapis.com",
    "az": "https://blob.core.windows.net",
}
"""Close enough to the real addresses to tell whether `no_proxy` covers them."""


class StoreError(Exception):
    """A store operation failed and may succeed later. A failed write may still have taken effect."""


class ObjectExistsError(StoreError):
    """An exclusive write found the name taken."""


class CorruptObjectError(StoreError):
    """An object in the store is corrupt, missing or in an unknown format."""


class MissingObjectError(CorruptObjectError):
    """The store is reachable, but an object is not there."""


class ObjectStore(Protocol):
    """Strongly consistent storage under keys with `/` between their parts. Calls may raise StoreError."""

    def get(self, key: str) -> Buffer:
        """Return an object."""

    def put(self, key: str, content: Buffer, *, exclusive: bool = False) -> None:
        """Write an object atomically and durably; raise ObjectExistsError if `exclusive` and it exists."""

    def children(self, prefix: str) -> list[str]:
        """Return the sorted names directly below a prefix; directory-like names end with `/`.

        Such a directory can be empty: MinIO leaves one, named like the object, after an interrupted write.
        """

    def sizes(self, prefix: str) -> dict[str, int]:
        """Return the names and sizes of the objects directly below a prefix."""

    def delete(self, key: str) -> None:
        """Delete an object, or everything below a key that ends with `/`. It need not exist."""


def open_store(url: str, endpoint: str | None = None, region: str | None = None) -> ObjectStore:
    """Return the store at a URL without contacting it.

    Raises:
        StoreError: obstore is not installed, or refuses the configuration.
    """
    parts = urlsplit(url)
    if parts.scheme == "file":
        return DirectoryStore(Path(file_calls.path_of_url(url)))
    options = {"base_url" if parts.scheme == "gs" else "endpoint": endpoint, "region": region}
    if endpoint and parts.scheme == "az":
        options["use_emulator"] = "false"  # AZURE_STORAGE_USE_EMULATOR outranks the endpoint
    return CloudStore(url, {name: value for name, value in options.items() if value})


class DirectoryStore:
    """An object store in a directory, which must exist: its absence may mean a missing mount."""

    def __init__(self, root: Path) -> None:
        self._root = Path(file_calls.literal(str(root)))
        self._disk = OsDisk()

    @contextmanager
    def _path(self, key: str) -> Iterator[Path]:
        try:
            if not self._root.is_dir():
                raise StoreError(f"the directory {self._root} does not exist")
            yield self._root / key
        except FileNotFoundError:
            raise MissingObjectError(f"{self._root / key} is missing") from None
        except FileExistsError:
            raise ObjectExistsError(f"{self._root / key} already exists") from None
        except OSError as error:
            raise StoreError(f"{self._root / key}: {error.strerror}") from None

    def get(self, key: str) -> Buffer:
        with self._path(key) as path:
            return path.read_bytes()

    def put(self, key: str, content: Buffer, *, exclusive: bool = False) -> None:
        with self._path(key) as path:
            for folder in reversed(Path(key).parents):  # one by one, so that each is closed to other users
                make_dirs_durably(self._disk, str(self._root / folder))
            temporary = path.with_name(f"{path.name}.{os.urandom(8).hex()}.tmp")
            try:
                with open(temporary, "xb", opener=closed_opener) as file:
                    file.write(content)
                    file.flush()
                    file_calls.sync(file.fileno())
                (os.link if exclusive else os.replace)(temporary, path)
            finally:
                temporary.unlink(missing_ok=True)
            self._disk.sync_dir(str(path.parent))

    def children(self, prefix: str) -> list[str]:
        with self._path(prefix) as path, suppress(FileNotFoundError):
            return sorted(entry.name + "/" * entry.is_dir() for entry in os.scandir(path))
        return []

    def sizes(self, prefix: str) -> dict[str, int]:
        found = {}
        for name in self.children(prefix):
            with self._path(prefix + name) as path, suppress(FileNotFoundError):
                if not name.endswith("/"):
                    found[name] = path.stat().st_size
        return found

    def delete(self, key: str) -> None:
        with self._path(key) as path:
            _remove(path)


def _remove(path: Path) -> None:
    """Delete a file or tree, even if another broker is deleting it too (unlike `shutil.rmtree`)."""
    with suppress(FileNotFoundError):
        if path.is_dir() and not path.is_symlink():
            for child in path.iterdir():
                _remove(child)
            path.rmdir()
        else:
            path.unlink()


def _summarize(error: Exception) -> tuple[int, str, str]:
    """Return an obstore error's HTTP status or 0, its error code, and a description that is safe to log.

    obstore's text quotes URLs, settings and the response body, in which S3 repeats the session token. So only
    numbers, the error code and the names of obstore's own error types are taken from it.
    """
    text, _, debug = str(error).rpartition("\nDebug source:\n")
    types = re.sub(r'"(?:[^"\\]|\\.)*"|\w+://\S+', "", debug if text else "")
    code = (
        found[1]
        if (found := re.search(r"<Code>([A-Z][A-Za-z]{1,50}(?:[0-9]{1,3}[A-Za-z]*)?)</Code>", text))
        else ""
    )
    if found := re.search(r"\bstatus: (\d{3}),", types):
        status = int(found[1])
        return status, code, f"HTTP status {status} ({code or responses.get(status, 'unknown')})"
    if found := re.search(r"Os \{\s+code: (\d+),", types):
        return 0, code, os.strerror(int(found[1]))
    if found := re.search(r"(Invalid(?:Message|Certificate))\(\s+(?:Other\w*\(\s+)*(\w+)", types):
        return 0, code, f"TLS: {found[1]}, {found[2]}"
    if '"dns error"' in debug:
        return 0, code, "the host name cannot be resolved"
    if 'store: "Config"' in debug:
        return 0, code, "an environment variable of the store has an invalid value"
    names = re.findall(r"(?:source|kind|inner): (?!RetryError)([A-Z]\w+)", types)
    return 0, code, ", ".join(dict.fromkeys([*names, *filter(None, [code])])) or type(error).__name__


def _proxy_choice(url: str, options: dict[str, Any]) -> tuple[dict[str, str], str]:
    """Return the client options that keep requests to loopback from a proxy, and the `proxy_note` for errors.

    obstore follows the environment's proxies by itself, but makes no exception for loopback.
    """
    from barnabas.security.proxies import is_this_machine, proxy_for, proxy_note  # noqa: PLC0415 - slow

    scheme = urlsplit(url).scheme
    named = [options.get("endpoint"), options.get("base_url")]
    named += map(os.environ.get, _ENDPOINT_VARIABLES.get(scheme, ()))
    endpoint = next(filter(None, named), _CLOUD_ENDPOINTS.get(scheme, url))
    try:
        host = urlsplit(endpoint).hostname or ""
    except ValueError:  # obstore reports it
        return {}, ""
    if not is_this_machine(host):
        return {}, proxy_note(proxy_for(endpoint))
    # Only an explicit proxy takes exceptions, and replaces those of the environment. This one is never used.
    return {"proxy_url": endpoint, "proxy_excludes": "*,0.0.0.0/0,::/0"}, ""


class CloudStore:
    """S3, Google Cloud Storage or Azure Blob Storage.

    Args:
        options: obstore's configuration keys; the environment supplies the rest.
    """

    def __init__(self, url: str, options: dict[str, Any]) -> None:
        try:
            from obstore import exceptions, store  # noqa: PLC0415
        except ImportError:
            raise StoreError(f"{url} needs {install_hint('tiered')}") from None
        self._url = url.rstrip("/")
        self._exceptions = exceptions
        # The default limit of 30 s for a whole request would fail every transfer on a slow link.
        client: Any = {"timeout": timedelta(minutes=5), "read_timeout": timedelta(seconds=60)}
        if options.get("endpoint", options.get("base_url", "")).startswith("http://"):
            client["allow_http"] = True
        proxy_options, self._proxy_note = _proxy_choice(url, options)
        client |= proxy_options
        # By default obstore retries for three minutes. Callers retry too, and report the failure meanwhile.
        retries: Any = {"max_retries": _RETRIES_MAX, "retry_timeout": timedelta(seconds=10)}
        with self._errors(""):
            self._store = store.from_url(url, client_options=client, retry_config=retries, **options)
            if isinstance(self._store, store.S3Store) and "endpoint" in options:
                # AWS_ENDPOINT_URL_S3 outranks `endpoint`, and `from_url` rejects the key that overrides it.
                self._store = store.S3Store(
                    self._store.config["bucket"],
                    prefix=self._store.prefix,
                    client_options=client,
                    retry_config=retries,
                    **(options | {"aws_endpoint_url_s3": options["endpoint"]}),
                )

    @contextmanager
    def _errors(self, key: str) -> Iterator[None]:
        kinds, where = self._exceptions, f"{self._url}/{key}"
        try:
            yield
        except (kinds.BaseError, OSError, ValueError) as error:
            # A failed listing is a GenericError whatever the status, so the text has to decide.
            status, code, cause = _summarize(error)
            refused = isinstance(error, kinds.PermissionDeniedError | kinds.UnauthenticatedError)
            if code in ("NoSuchBucket", "ContainerNotFound"):
                raise StoreError(f"the bucket of {self._url} does not exist ({code})") from None
            if refused or status in (401, 403):
                reason = f"({code or 'access denied'}){self._proxy_note}"
                raise StoreError(f"{self._url} refused the credentials {reason}") from None
            if isinstance(error, FileNotFoundError):
                if code in ("NoSuchKey", "BlobNotFound"):
                    raise MissingObjectError(f"{where} is missing") from None
                cause = f"HTTP status 404 ({code or 'not from the store'})"
            if isinstance(error, kinds.AlreadyExistsError | kinds.PreconditionError):
                raise ObjectExistsError(f"{where} already exists") from None
            raise StoreError(f"{where}: {cause}{self._proxy_note}") from None
        except BaseException as error:
            if type(error).__name__ != "PanicException":  # from Rust; it would end the worker thread
                raise
            raise StoreError(
                f"{self._url}: cannot build a request; check the URL and credentials for stray characters"
            ) from None

    def get(self, key: str) -> Buffer:
        with self._errors(key):
            return memoryview(self._store.get(key).bytes())

    def put(self, key: str, content: Buffer, *, exclusive: bool = False) -> None:
        mode: Any = "create" if exclusive else "overwrite"
        write = partial(self._store.put, key, content, mode=mode, use_multipart=False)
        with self._errors(key):
            # MinIO closes the connection after it refuses a write, and may so reset the next request. obstore
            # repeats any other request. A repeated write that had arrived is refused, and replaces nothing.
            for _ in range(_RETRIES_MAX if exclusive else 0):
                try:
                    write()
                    return
                except self._exceptions.GenericError as error:
                    if "kind: Interrupted" not in str(error):
                        raise
            write()

    def children(self, prefix: str) -> list[str]:
        if not (names := self._children(prefix)):
            self._rule_out_page(prefix)
            names = self._children(prefix)  # the page may have just been taken down
        return names

    def _children(self, prefix: str) -> list[str]:
        with self._errors(prefix):
            found = self._store.list_with_delimiter(prefix)  # all pages
        prefixes = [path.rpartition("/")[2] + "/" for path in found["common_prefixes"]]
        return sorted(prefixes + [item["path"].rpartition("/")[2] for item in found["objects"]])

    def _rule_out_page(self, prefix: str) -> None:
        """Raise StoreError if an object that nobody writes can be read."""
        # S3 denies access to a missing object if the permission to list has a condition.
        with self._errors(prefix), suppress(FileNotFoundError, self._exceptions.PermissionDeniedError):
            self._store.get(f"{prefix}barnabas-absent")
            raise StoreError(f"{self._url}: {NOT_THE_STORE}{self._proxy_note}")

    def sizes(self, prefix: str) -> dict[str, int]:
        with self._errors(prefix):
            found = self._store.list_with_delimiter(prefix)
        return {item["path"].rpartition("/")[2]: item["size"] for item in found["objects"]}

    def delete(self, key: str) -> None:
        if not key.endswith("/"):
            self._delete_object(key)
        elif not self._delete_below(key):
            self._rule_out_page(key)
            self._delete_below(key)

    def _delete_object(self, key: str) -> None:
        with suppress(MissingObjectError), self._errors(key):
            try:
                self._store.delete(key)
            except FileNotFoundError:  # only S3 reports success for a missing object
                self._store.get(key)  # obstore drops the error code of a deletion in a batch
                raise

    def _delete_below(self, prefix: str) -> bool:
        """Return whether there was anything to delete."""
        has_deleted = False
        with self._errors(prefix):
            for page in self._store.list(prefix, chunk_size=1000):
                self._store.delete([item["path"] for item in page])
                has_deleted = True
        return has_deleted
