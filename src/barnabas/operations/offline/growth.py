"""Plans all that makes a standalone broker the first one of a cluster, and then writes it."""

import os
import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.config.environment import Environment
from barnabas.config.java_properties import format_properties, parse_properties
from barnabas.config.settings import Settings, load_settings
from barnabas.config.sources import Values, read_text_file
from barnabas.metadata.records import MetadataError
from barnabas.operations.offline.cluster_files import (
    NODE_LOGIN_KEY,
    Layout,
    NodeLogin,
    cluster_files,
    own_host,
)
from barnabas.storage.checkpoints.directory_checkpoints import make_dirs_durably
from barnabas.system.disk import OsDisk, write_file_durably
from barnabas.system.owners import give, is_root, owner_of

TRUST_STORE: Final = "trusted.pem"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFiles:
    """The files for the cluster's nodes.

    Attributes:
        contents: by path.
        notes: what the operator still has to know or do.
    """

    folder: str
    contents: Mapping[str, str]
    notes: Sequence[str]

    def write(self, data_dir: str) -> None:
        """Write them for the owner of the data alone, since they hold passwords. Raises OSError."""
        disk, is_new = OsDisk(), not os.path.exists(self.folder)
        make_dirs_durably(disk, self.folder)
        for path, text in self.contents.items():
            write_file_durably(disk, path, text.encode())
            os.chmod(path, 0o600)
        for path in [*self.contents, *[self.folder] * is_new] if is_root() else ():
            give(path, owner_of(data_dir))


def plan_files(config: str, settings: Settings, layout: Layout, folder: str) -> NodeFiles:
    """Return the nodes' files, checked. Raises MetadataError, SettingsError, TlsConfigError or OSError."""
    given, notes = parse_properties(read_text_file(config)), []
    tls, contents = dict[str, str](), dict[str, str]()
    if any(one.security_protocol.has_tls for one in settings.listeners):
        from barnabas.operations.offline.node_trust import node_trust  # noqa: PLC0415 - loads OpenSSL

        store = os.path.join(folder, TRUST_STORE)
        trust = node_trust(given, settings, [own_host(settings), layout.controller_host], layout.hosts, store)
        tls |= trust.settings
        contents |= {store: trust.certificates} if trust.certificates else {}
        trusted = f"append it, or its authority's, to {store} on every machine" if trust.certificates else ""
        notes += [
            f"This node's certificate is not valid for {host}. Give that machine its own key and certificate "
            f"at the same path, {'and ' + trusted if trusted else 'from an authority that this node trusts'}."
            for host in trust.uncovered
        ]
    login = _earlier_login(os.path.join(folder, f"controller-{layout.controller_id}.properties"))
    login = login or NodeLogin(f"node-{secrets.token_hex(4)}", secrets.token_hex(24))
    files = cluster_files(given, settings, layout, login, tls)
    variables = Environment(os.environ, read_text_file).values()
    _require_effect(files[f"broker-{settings.node_id}.properties"], given, variables)
    for name, values in files.items():
        text = f"# A node of cluster {layout.cluster_id}.\n{format_properties(values)}"
        contents[os.path.join(folder, name)] = text
    for path, text in contents.items():
        if os.path.exists(path) and read_text_file(path) != text:
            raise MetadataError(
                f"{path} exists with other content; move it away, or choose another --write-to"
            )
        if os.path.basename(path).startswith("broker-"):
            load_settings(
                files=[path],
                environ=os.environ,
                read_text=lambda one: contents.get(one) or read_text_file(one),
            )
    if layout.hosts and (settings.text("remote.log.storage.url") or "").startswith("file:"):
        notes.append("The directory in remote.log.storage.url must be the same shared one on every machine.")
    if layout.hosts and (rack := settings.text("broker.rack")):
        notes.append(f"Every broker's file has broker.rack={rack}. Correct it for a machine in another rack.")
    if variables:
        notes.append(
            f"The files do not hold what variables set, such as {min(variables)}. Set those on every broker."
        )
    return NodeFiles(folder=folder, contents=contents, notes=notes)


def _require_effect(written: Mapping[str, str], given: Mapping[str, str], variables: Values) -> None:
    """Refuse a variable that would override what the conversion changes in the broker's file."""
    for name, (text, _) in sorted(variables.items()):
        if name in written and written[name] not in (text, given.get(name)):
            raise MetadataError(
                f"a variable sets {name}, and would override the cluster's value; move it to the node's file"
            )


def _earlier_login(path: str) -> NodeLogin | None:
    """Return the login that an earlier run has written, which nodes may use already."""
    if not os.path.exists(path):
        return None
    jaas = parse_properties(read_text_file(path)).get(NODE_LOGIN_KEY, "")
    found = re.search(r'username="([^"]+)" password="([^"]+)"', jaas)
    return NodeLogin(*found.groups()) if found else None
