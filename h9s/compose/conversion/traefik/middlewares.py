"""Converts the middlewares of a Traefik router into what an Ingress can do in their place. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

#: Kinds of middlewares that keep nobody out, so a router can be served without them.
_DISPENSABLE = {
    *("buffering", "circuitbreaker", "compress", "contenttype", "errors", "grpcweb", "headers"),
    *("inflightreq", "ratelimit", "redirectregex", "redirectscheme", "retry"),
}
_PREFIX = re.compile(r"/[\w./~-]{0,200}", re.ASCII)
_MAX_USED = 100


@dataclass
class Effects:
    """What the middlewares of a router do. `annotations` are those of ingress-nginx, without their prefix."""

    annotations: dict[str, str] = field(default_factory=dict)
    #: The lines of an htpasswd file.
    users: list[str] = field(default_factory=list)
    #: The prefixes that `stripPrefix` cuts from the path.
    stripped: list[str] = field(default_factory=list)
    #: The prefix that `addPrefix` puts before the path.
    added: str = ""
    wants_https: bool = False
    #: Kinds of middlewares that are left out.
    ignored: list[str] = field(default_factory=list)
    #: Why no request may pass, or "" if the router is open.
    closed: str = ""

    @property
    def protects(self) -> bool:
        """Whether the router keeps anybody out."""
        return bool(self.closed or self.users or "allowlist-source-range" in self.annotations)


def items(text: str) -> list[str]:
    """Return the entries of a label's list."""
    return [item.strip() for item in text.split(",") if item.strip()]


def local_name(reference: str) -> str:
    """Return a name without `@docker` or `@swarm`. Names of other providers keep their ending."""
    return reference.lower().removesuffix("@docker").removesuffix("@swarm")


def effects_of(
    used: Sequence[str], defined: Mapping[str, Mapping[str, str]], harmless: Collection[str] = ()
) -> Effects:
    """Return what the middlewares in `used` do together.

    `defined` has the options of each middleware, such as `basicauth.users`. `harmless` names the
    middlewares that the user has declared to protect nothing. Any other that cannot be converted, and that
    may protect something, closes the router.
    """
    effects = Effects()
    waiting = list(used)
    for _ in range(_MAX_USED):
        if not waiting:
            return effects
        name = local_name(waiting.pop(0))
        options = dict(defined.get(name, {}))
        if not options and name not in harmless:
            effects.closed = f"its middleware {name} is not defined by this stack's labels"
        if "chain.middlewares" in options:
            waiting[:0] = items(options.pop("chain.middlewares"))
        for option, value in options.items():
            if _convert(effects, option, value) or name in harmless:
                continue
            if (kind := option.partition(".")[0]) in _DISPENSABLE:
                effects.ignored.append(kind)
            else:
                effects.closed = f"{option} of its middleware {name} cannot be converted"
        if any(each.startswith("basicauth") for each in options) and not effects.users:
            effects.closed = effects.closed or f"its middleware {name} has no users"
    effects.closed = f"it has more than {_MAX_USED} middlewares, or a chain that contains itself"
    return effects


def _convert(effects: Effects, option: str, value: str) -> bool:
    """Add an option of a middleware to the effects, and return whether that was possible.

    An Ingress has only one list of users, one allow-list and one rewrite, so a second, different one
    fails.
    """
    annotations, values = effects.annotations, items(value)
    match option:
        case "basicauth.users" if effects.users in ([], values):
            effects.users = values
        case "basicauth.realm":
            annotations["auth-realm"] = value
        case "ipallowlist.sourcerange" | "ipwhitelist.sourcerange" if values and all(map(_is_range, values)):
            return annotations.setdefault("allowlist-source-range", ",".join(values)) == ",".join(values)
        case "stripprefix.prefixes" if not (effects.stripped or effects.added):
            effects.stripped = values
            return all(map(_PREFIX.fullmatch, values))
        case "addprefix.prefix" if not effects.added and _PREFIX.fullmatch(value):
            effects.added = value
        case "redirectscheme.scheme" if value == "https":
            effects.wants_https = True
        case "buffering.maxrequestbodybytes" if value.isdecimal():
            annotations["proxy-body-size"] = value
        case _:
            # These options are accepted, although they have no effect.
            return option in ("basicauth.removeheader", "redirectscheme.permanent", "stripprefix.forceslash")
    return True


def _is_range(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return True
