"""How a client finds the cluster and proves who it is: one file with everything inline.

The file is YAML: the apiservers' addresses, the cluster's CA, the client's certificate and its
private key (PEM). This module reads and writes it; it connects to nothing.
"""

from __future__ import annotations

import io
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from h9s.errors import UsageError
from h9s.files.durable import replacing
from h9s.files.yaml_files import read_yaml, write_yaml

#: The folder beside howbectl's configuration in which `h9s setup` keeps the files of its clusters.
OTHER_CLUSTERS = "clusters"


@dataclass(frozen=True)
class Context:
    """The cluster and the namespace in which commands work."""

    #: The configuration file of that cluster, relative to the file that has this context. "" means that same
    #: file.
    config: str = ""
    #: "" means the namespace that the cluster's file has.
    namespace: str = ""


@dataclass(frozen=True)
class ClientConfig:
    """What a client needs to reach a cluster.

    `servers` are "host:port" of any of the apiservers, in any order; the rest are learned from them. `ca`,
    `certificate` and `key` are PEM. If all three are empty, there is no TLS.
    """

    servers: tuple[str, ...]
    ca: bytes
    certificate: bytes
    key: bytes
    #: Where commands look when no namespace is given.
    namespace: str = "default"
    #: Places to work in, by their names, for howbectl. Other clients take the file's own cluster.
    contexts: Mapping[str, Context] = field(default_factory=dict)
    #: The name of the one of `contexts` that is in use, or "" if none is.
    current_context: str = ""
    #: The file that it comes from, if it does.
    path: Path | None = field(default=None, compare=False)
    #: A daemon talks only to apiservers of this generation (`api.backups.generations`). It is not saved.
    generation: int | None = field(default=None, compare=False)
    #: After `howbectl login`: the gateways ("host:port") through which it gets tokens. The certificate then
    #: has no rights by itself.
    login: tuple[str, ...] = ()
    #: Returns the ID token for a call. Not saved.
    id_token: Callable[[], str] | None = field(default=None, compare=False)

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> ClientConfig:
        """Read a file that `save` wrote. Raises UsageError, naming the file and what is wrong."""
        return replace(
            parse_config(read_yaml(path, what="the client configuration"), str(path)), path=Path(path)
        )

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write the file, readable by its owner alone, in one step: a reader sees all or nothing."""
        document: dict[str, Any] = {
            "servers": list(self.servers),
            "namespace": self.namespace,
            "ca": self.ca.decode("ascii"),
            "certificate": self.certificate.decode("ascii"),
            "key": self.key.decode("ascii"),
        }
        if self.login:
            document["login"] = list(self.login)
        if self.contexts:
            contexts = {name: _without_empty(context) for name, context in self.contexts.items()}
            document |= {"currentContext": self.current_context, "contexts": contexts}
        destination = Path(path)
        destination.parent.mkdir(parents=True, exist_ok=True)
        text = io.StringIO()
        write_yaml(document, text)
        # `is_shared` allows other processes to write the file at the same time. It does not affect the mode.
        with replacing(destination, sync="content", is_shared=True) as file:
            file.write(text.getvalue().encode())


def is_address(text: str) -> bool:
    """Return whether the text has the form "host:port"."""
    host, _, port = text.rpartition(":")
    return bool(host) and port.isdecimal() and 0 < int(port) < 65536


def _without_empty(context: Context) -> dict[str, str]:
    return {name: value for name, value in vars(context).items() if value}


_TEXT_FIELDS = ("namespace", "ca", "certificate", "key", "currentContext")
_FIELDS = ("servers", *_TEXT_FIELDS, "contexts", "login")
_CONTEXT_FIELDS = ("config", "namespace")


def parse_config(document: Any, source: str) -> ClientConfig:
    """Return the configuration in a YAML document. Raises UsageError, which names `source`."""
    if not isinstance(document, dict):
        raise UsageError(f"the client configuration {source} is not a mapping")
    unknown = sorted(str(name) for name in document.keys() - set(_FIELDS))
    if unknown:
        raise UsageError(f"{source}: unknown field {unknown[0]!r}; valid fields are {', '.join(_FIELDS)}")
    servers = document.get("servers")
    if not isinstance(servers, list) or not servers:
        raise UsageError(f"{source}: servers: specify at least one address, as host:port")
    for server in servers:
        if not is_address(str(server)):
            raise UsageError(f"{source}: servers: {server!r} is not of the form host:port")
    login = document.get("login", [])
    if not isinstance(login, list) or not all(isinstance(each, str) and is_address(each) for each in login):
        raise UsageError(f"{source}: login: expected a list of addresses, as host:port")
    text = {name: _text(document, name, source) for name in _TEXT_FIELDS}
    given = [name for name in ("ca", "certificate", "key") if text[name]]
    if given and len(given) < 3:
        missing = next(name for name in ("ca", "certificate", "key") if not text[name])
        raise UsageError(f"{source}: {missing}: is missing, while {given[0]} is given")
    return ClientConfig(
        servers=tuple(str(server) for server in servers),
        ca=text["ca"].encode(),
        certificate=text["certificate"].encode(),
        key=text["key"].encode(),
        namespace=text["namespace"] or "default",
        contexts=_contexts(document.get("contexts") or {}, source),
        current_context=text["currentContext"],
        login=tuple(login),
    )


def _contexts(found: Any, source: str) -> dict[str, Context]:
    if not isinstance(found, dict) or not all(isinstance(each, dict) for each in found.values()):
        raise UsageError(f"{source}: contexts: expected a mapping of names to contexts")
    contexts = {}
    for name, each in found.items():
        place = f"{source}: contexts: {name}"
        if unknown := sorted(str(field) for field in each.keys() - set(_CONTEXT_FIELDS)):
            known = ", ".join(_CONTEXT_FIELDS)
            raise UsageError(f"{place}: unknown field {unknown[0]!r}; valid fields are {known}")
        contexts[str(name)] = Context(**{field: _text(each, field, place) for field in _CONTEXT_FIELDS})
    return contexts


def _text(document: dict[Any, Any], name: str, source: str) -> str:
    value = document.get(name, "")
    if not isinstance(value, str):
        raise UsageError(f"{source}: {name}: expected text, found {type(value).__name__}")
    return value
