"""The npm tarballs, `barnabas-testing` and an optional package for each bundle, and their upload script."""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Sequence
from typing import Any

from tools.release import libraries
from tools.release.bundles import Bundle
from tools.release.libraries import Files
from tools.release.workspace import FILE_TIME_S, HERE

_NAMES = {"macos": "darwin", "windows": "win32", "x86_64": "x64", "aarch64": "arm64"}
_FOR_DEVELOPMENT = ("private", "scripts", "prettier", "devDependencies")


def build(version: str, bundles: Sequence[Bundle]) -> Files:
    files, semver = libraries.sources("node", version, bundles), libraries.semver(version)
    main = {
        key: value for key, value in json.loads(files["package.json"]).items() if key not in _FOR_DEVELOPMENT
    }
    main |= {"version": semver, "optionalDependencies": {}}
    built: Files = {}
    for bundle in bundles:
        target = bundle.target
        package = {
            "name": f"{main['name']}-{target.name}",
            "version": semver,
            "description": f"The broker of {main['name']} for {target.name}",
            "license": "SEE LICENSE IN NOTICE",
            "os": [_NAMES.get(target.os, target.os)],
            "cpu": [_NAMES[target.arch]],
            **({"libc": ["glibc"]} if target.os == "linux" else {}),
        }
        main["optionalDependencies"][package["name"]] = semver
        built |= _tarball(
            package, {bundle.archive.name: bundle.archive.read_bytes()} | libraries.licenses(bundle)
        )
    built |= _tarball(main, {name: files[name] for name in main["files"]} | libraries.licenses())
    script = (HERE / "publish.sh.in").read_text()
    for name in (*main["optionalDependencies"], main["name"]):
        script += f"publish {name} {semver} {hashlib.sha1(built[f'npm/{name}-{semver}.tgz']).hexdigest()}\n"
    return built | {"npm/publish.sh": script.encode()}


def _tarball(package: dict[str, Any], files: Files) -> Files:
    with tarfile.open(fileobj=(output := io.BytesIO()), mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in ({"package.json": libraries.as_json(package)} | files).items():
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mtime = len(content), FILE_TIME_S
            archive.addfile(entry, io.BytesIO(content))
    return {f"npm/{package['name']}-{package['version']}.tgz": gzip.compress(output.getvalue(), 1, mtime=0)}
