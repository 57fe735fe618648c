"""Puts one file or service on top of another, by the specification's rules. Both have the long syntax."""

from __future__ import annotations

import copy
import posixpath
from collections.abc import Callable, Iterable
from typing import Any

from h9s.compose.project import KeyPath, Model

#: These lists of a service are replaced as a whole.
_COMMANDS = (("command",), ("entrypoint",), ("healthcheck", "test"))
#: In these mappings, a name without a value replaces the earlier value too. Elsewhere the earlier one
#: stays.
_VARIABLES = (("environment",), ("labels",), ("build", "args"))
#: In these lists of a service, a later entry replaces the earlier one with the same identity.
_IDENTITIES: dict[KeyPath, Callable[[Model], object]] = {
    ("volumes",): lambda entry: entry["target"],
    ("devices",): lambda entry: entry.get("target", entry["source"]),
    ("env_file",): lambda entry: entry["path"],
    ("configs",): lambda entry: posixpath.join("/", entry.get("target") or entry["source"]),
    ("secrets",): lambda entry: posixpath.join("/run/secrets", entry.get("target") or entry["source"]),
    ("ports",): lambda e: (e.get("host_ip", "0.0.0.0"), e.get("published"), e["target"], e["protocol"]),
}
_SETS = ("cap_add", "cap_drop", "dns", "dns_opt", "dns_search", "expose", "extra_hosts", "group_add")
_IDENTITIES |= {(key,): str for key in (*_SETS, "links", "profiles", "security_opt", "tmpfs")}


def merge(base: Model, top: Model, replaced: Iterable[KeyPath], path: KeyPath = ()) -> Model:
    """Return a new model with `top` on top of `base`.

    `path` is where both are in a file, such as `("services", "web")`. `replaced` has the paths in the file
    that are tagged `!reset` or `!override`. What `base` has at these paths is dropped.
    """
    base = copy.deepcopy(base)
    for keys in replaced:
        if keys[: len(path)] == path and len(keys) > len(path):
            _remove(base, keys[len(path) :])
    merged: Model = _merged(base, top, path)
    return merged


def _subnet(entry: Model) -> object:
    return entry.get("subnet")


def _remove(model: Any, path: KeyPath) -> None:
    for key in path[:-1]:
        model = model.get(key) if isinstance(model, dict) else None
    if isinstance(model, dict):
        model.pop(path[-1], None)


def _merged(base: Any, top: Any, path: KeyPath) -> Any:
    # `inner` is the path within a service. It is empty outside of services.
    inner = path[2:] if path[:1] == ("services",) else ()
    if inner in _COMMANDS or inner[:-1] in _VARIABLES:
        return top
    if isinstance(top, dict):
        base = base if isinstance(base, dict) else {}
        # The options of one logging driver do not apply to another.
        if inner == ("logging",) and len({base.get("driver"), top.get("driver")} - {None}) > 1:
            base = {}
        return base | {key: _merged(base.get(key), value, (*path, key)) for key, value in top.items()}
    if isinstance(top, list):
        base = base if isinstance(base, list) else []
        identity = _subnet if path[2:] == ("ipam", "config") else _IDENTITIES.get(inner)
        if identity:
            return list({identity(entry): entry for entry in [*base, *top]}.values())
        known = set(map(repr, base))
        return [*base, *(entry for entry in top if repr(entry) not in known)]
    return base if top is None else top
