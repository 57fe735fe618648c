"""The Traefik service itself: whether Ingresses replace it, and what its options say about routers."""

from __future__ import annotations

import posixpath
import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from h9s.api.manifests import yaml_text
from h9s.compose import files
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.project import Model, Project
from h9s.errors import InvalidError

_IMAGE = re.compile(r"(?:.*/)?traefik(?:[:@][^/]*)?")
_FILES = ("traefik.yml", "traefik.yaml", "traefik.toml")
#: What people call the entry points for ports 80 and 443.
_SECURE = re.compile(r"web[-_]?secured?|https|secure|ssl|tls")
_PLAIN = re.compile(r"web|http|(?:web[-_]?)?insecure")


class EntryPoint(NamedTuple):
    """`is_public`: everybody who reaches the machine reaches it, as is so for an Ingress."""

    is_public: bool
    has_tls: bool
    redirects: bool
    middlewares: list[str]


@dataclass
class Proxy:
    """The Traefik services that Ingresses replace. There are none if Traefik runs in another stack."""

    names: list[str] = field(default_factory=list)
    #: Like `entrypoints.web.address`, in lower case.
    options: dict[str, str] = field(default_factory=dict)
    #: Its entry points that are not published, or only at one address.
    private: set[str] = field(default_factory=set)

    def entry_points(self, named: list[str]) -> list[EntryPoint]:
        """Those of a router; it has all if it names none."""
        known = sorted({key.split(".")[1] for key in self.options if key.startswith("entrypoints.")})
        defaults = [name for name in known if is_true(self.options.get(f"entrypoints.{name}.asdefault"))]
        return [self._entry_point(name.lower()) for name in named or defaults or known or ["web"]]

    def _entry_point(self, name: str) -> EntryPoint:
        own = below(self.options, f"entrypoints.{name}.")
        is_usual = bool(_SECURE.fullmatch(name) or _PLAIN.fullmatch(name))
        return EntryPoint(
            is_public=name not in self.private if "address" in own else is_usual,
            has_tls=has_tls(below(own, "http.")) if own else bool(_SECURE.fullmatch(name)),
            redirects=bool(below(own, "http.redirections.")),
            middlewares=items(own.get("http.middlewares", "")),
        )


def is_true(text: str | None) -> bool:
    """As Go reads a boolean."""
    return (text or "").lower() in ("true", "t", "1")


def below(options: Mapping[str, str], prefix: str) -> dict[str, str]:
    """The options that begin so, without that beginning."""
    return {key.removeprefix(prefix): value for key, value in options.items() if key.startswith(prefix)}


def has_tls(options: Mapping[str, str]) -> bool:
    """Whether the options of a router or entry point turn TLS on."""
    return is_true(options["tls"]) if "tls" in options else bool(below(options, "tls."))


def find_proxy(project: Project, *, has_routers: bool) -> Proxy:
    """A Traefik that routes only by its own files works here as it is, and is not replaced."""
    proxy = Proxy()
    for name, service in project.services.items():
        words = service.get("command") or ()
        has_flag = any(word.lower().startswith(("--providers.docker", "--providers.swarm")) for word in words)
        if not (has_flag or _IMAGE.fullmatch(service.get("image") or "")):
            continue
        try:
            options = dict(_options(service, project.model))
        except (InvalidError, tomllib.TOMLDecodeError) as error:
            raise project.places.error(("services", name), f"Traefik's configuration: {error}") from error
        providers = {key.split(".")[1] for key in options if key.startswith("providers.")}
        has_socket = any("docker.sock" in each.get("source", "") for each in service.get("volumes", ()))
        if providers & {"docker", "swarm"} or (not providers and has_socket) or has_routers:
            proxy.names.append(name)
            proxy.options |= options
            proxy.private |= _private(service, options)
    return proxy


def _private(service: Model, options: Mapping[str, str]) -> set[str]:
    anywhere = ("", "0.0.0.0", "::", "[::]")
    published = {str(p["target"]) for p in service.get("ports", ()) if p.get("host_ip", "") in anywhere}
    found = set()
    for key, value in below(options, "entrypoints.").items():
        address, _, port = value.partition("/")[0].rpartition(":")
        is_reached = port in published or service.get("network_mode") == "host"
        if key.partition(".")[2] == "address" and not (is_reached and address in anywhere):
            found.add(key.partition(".")[0])
    return found


def _options(service: Model, model: Model) -> Iterator[tuple[str, str]]:
    for name, value in (service.get("file_variables", {}) | service.get("environment", {})).items():
        if name.startswith("TRAEFIK_") and value is not None:
            yield name.removeprefix("TRAEFIK_").lower().replace("_", "."), value
    words = service.get("command") or []
    for word, following in zip(words, [*words[1:], "-"], strict=False):
        if word.startswith("--"):
            name, equals, value = word[2:].partition("=")
            yield name.lower(), value if equals else "true" if following.startswith("-") else following
    for name, text in _configuration_files(service, model):
        for document in [tomllib.loads(text)] if name.endswith(".toml") else yaml_text.documents(text):
            yield from _flattened("", document)


def _configuration_files(service: Model, model: Model) -> Iterator[tuple[str, str]]:
    for entry in service.get("volumes", ()):
        if entry.get("local"):
            source = Path(entry["source"])
            named = {posixpath.basename(entry["target"]): source, source.name: source}
            for name in _FILES:
                if (path := named.get(name, source / name)).is_file():
                    yield name, files.read_text(path)
    for entry in service.get("configs", ()):
        name, config = (
            posixpath.basename(entry.get("target", entry["source"])),
            model["configs"][entry["source"]],
        )
        if name in _FILES:
            yield name, files.read_text(config["file"]) if "file" in config else config.get("content", "")


def _flattened(key: str, value: Any) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict) and value:
        for name, item in value.items():
            yield from _flattened(f"{key}.{name}".lower().removeprefix("."), item)
    else:
        text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
        yield key, "true" if value in (None, {}) else text
