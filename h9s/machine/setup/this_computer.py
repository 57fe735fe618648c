"""Gives howbectl and kubectl on the user's computer access to a cluster that `h9s setup` has set up.

Each such cluster has a folder `clusters/ID` beside howbectl's configuration. It holds the administrator's
configuration, and the servers' names for ssh, which later runs need to add a worker. howbectl and kubectl
each get a context. What they have for other clusters is kept.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import chain, count
from pathlib import Path

from h9s.client.access.kubeconfig import CONTEXT
from h9s.config import OTHER_CLUSTERS, ClientConfig, Context
from h9s.errors import UsageError, usage_error_from_os
from h9s.files.durable import replace_file
from h9s.machine_parts.kubeconfigs.user_context import UserContext

_CONFIG_FILE = "howbectl.yaml"
_SERVERS_FILE = "ssh-servers"
#: The only context of a configuration that lists none.
_IMPLICIT = "default"


@dataclass(frozen=True)
class Access:
    """How an administrator reaches a cluster. `gateway` is the address for kubectl, as "host:port", and
    `servers` are destinations for ssh."""

    cluster_id: str
    config: ClientConfig
    gateway: str
    servers: tuple[str, ...]


@dataclass(frozen=True)
class ThisComputer:
    """`user_config` is the file that howbectl reads. Without that file, it reads `server_config` if this
    computer is a server. All methods block, and raise UsageError."""

    user_config: Path
    server_config: Path

    def known_servers(self) -> list[str]:
        """Return the destinations of the servers of the cluster that howbectl uses now, if this computer has
        set it up."""
        current = self._current_config()
        for path in self.user_config.parent.glob(f"{OTHER_CLUSTERS}/*/{_SERVERS_FILE}"):
            if current is not None and ClientConfig.load(path.with_name(_CONFIG_FILE)).ca == current.ca:
                return _read_servers(path)
        return []

    def configure(self, access: Access) -> Iterator[str]:
        """Save the access, and yield a sentence about each change. Contexts are added only the first time,
        because the user may have renamed or removed them since."""
        folder = self.user_config.parent / OTHER_CLUSTERS / access.cluster_id
        servers_file = folder / _SERVERS_FILE
        with usage_error_from_os(f"cannot write to {folder}"):
            folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            config = _save_config(folder / _CONFIG_FILE, access.config)
            if self._is_server_of(access):
                # `h9s server` has configured both programs for root, and keeps that current.
                pass
            elif servers_file.exists():
                yield from self._restore_config(folder / _CONFIG_FILE)
                UserContext(folder).refresh(config, access.gateway)
            else:
                yield self._add_context(folder / _CONFIG_FILE)
                yield _add_to_kubeconfig(folder, config, access.gateway)
            # This file comes last, because it marks the first time as finished.
            known = _read_servers(servers_file) if servers_file.exists() else []
            if added := [each for each in access.servers if each not in known]:
                replace_file(servers_file, "".join(f"{each}\n" for each in (*known, *added)).encode())

    def _current_config(self) -> ClientConfig | None:
        if not self.user_config.exists():
            return ClientConfig.load(self.server_config) if os.access(self.server_config, os.R_OK) else None
        config = ClientConfig.load(self.user_config)
        other_file = config.contexts.get(config.current_context, Context()).config
        if other_file:
            return ClientConfig.load(self.user_config.parent / Path(other_file).expanduser())
        return config

    def _is_server_of(self, access: Access) -> bool:
        if self.user_config.exists():
            return False
        current = self._current_config()
        return current is not None and current.ca == access.config.ca

    def _restore_config(self, path: Path) -> Iterator[str]:
        """`h9s down --wipe` removes howbectl's file together with the local cluster."""
        if not self.user_config.exists():
            yield self._add_context(path)

    def _add_context(self, path: Path) -> str:
        """Make howbectl use the cluster in this file."""
        own = Context(config=str(path.relative_to(self.user_config.parent)))
        if self.user_config.exists():
            config = ClientConfig.load(self.user_config)
            contexts = dict(config.contexts) or {_IMPLICIT: Context()}
        else:
            # The file needs a cluster of its own, which the programs other than howbectl use.
            config, contexts = ClientConfig.load(path), {}
        names = chain([CONTEXT], (f"{CONTEXT}-{number}" for number in count(2)))
        name = next(each for each in names if contexts.get(each, own).config == own.config)
        contexts.setdefault(name, own)
        replace(config, contexts=contexts, current_context=name).save(self.user_config)
        return f"howbectl's context {name} is in {self.user_config}"


def _save_config(path: Path, fetched: ClientConfig) -> ClientConfig:
    """Write the administrator's configuration, unless the file has all of it. Return the file's content."""
    if not path.exists():
        fetched.save(path)
        return fetched
    saved = ClientConfig.load(path)
    # As long as the CA is the same, keep the certificate: the user may have renewed it.
    wanted = saved if saved.ca == fetched.ca else replace(fetched, namespace=saved.namespace)
    wanted = replace(wanted, servers=tuple(dict.fromkeys((*saved.servers, *fetched.servers))))
    if wanted != saved:
        wanted.save(path)
    return wanted


def _add_to_kubeconfig(folder: Path, config: ClientConfig, gateway: str) -> str:
    try:
        return f"kubectl's {UserContext(folder).add(config, gateway, name=CONTEXT)}"
    except UsageError as error:
        return f"warning: kubectl got no context: {error.message}. `howbectl kubeconfig` prints one"


def _read_servers(path: Path) -> list[str]:
    return path.read_text(encoding="utf-8").split()
