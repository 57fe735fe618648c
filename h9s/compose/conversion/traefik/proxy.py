"""The Traefik service itself: which one it is, and what its options say about routers.

h9s either replaces a stack's Traefik with Ingresses, or lets it run on the *view*: the read-only imitation of
Docker's socket that shows the services of all stacks.
"""

from __future__ import annotations

import math
import posixpath
import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from h9s._pb.docker_view_pb2 import StackProxy
from h9s.api.manifests import yaml_text
from h9s.compose import files
from h9s.compose.conversion.traefik.client_certificates import default_demand, unseen_files
from h9s.compose.conversion.traefik.labels import below, is_true
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.project import Model, Project
from h9s.errors import InvalidError
from h9s.syntax.durations import parse_duration

_IMAGE = re.compile(r"(?:.*/)?traefik(?:[:@][^/]*)?")
_FILES = ("traefik.yml", "traefik.yaml", "traefik.toml")
#: The usual names of the entry point for port 443.
_SECURE = re.compile(r"web[-_]?secured?|https|secure|ssl|tls")
#: The usual names of the entry point for port 80.
_PLAIN = re.compile(r"web|http|(?:web[-_]?)?insecure")
#: The options of an entry point that h9s converts, or that keep nobody out.
_KNOWN_OPTION = re.compile(
    r"address|asdefault|allowacmebypass|reuseport|http|http\.(middlewares|tls)"
    r"|(forwardedheaders|proxyprotocol|transport|http2|http3|udp|observability)(\..+)?"
    r"|http\.(redirections|encodedcharacters|encodequerysemicolons|maxheaderbytes|sanitizepath)(\..+)?"
    r"|http\.underscoreheadersstrategy|http\.tls\.(options|certresolver|domains.*)"
)
#: How long a change takes to reach Traefik's routes, besides Traefik's configured delays. The view follows
#: the cluster within a second, and Traefik may generate an RSA key before it applies the change.
_LAG_SECONDS = 4
_LONGEST_DELAY_SECONDS = 300


class EntryPoint(NamedTuple):
    """An entry point of Traefik.

    If it `is_public`, everybody who reaches the machine reaches it, like an Ingress.
    """

    is_public: bool
    has_tls: bool
    redirects: bool
    middlewares: list[str]
    tls_options: str
    #: Its options that h9s does not know, and that may protect its routers.
    unknown: list[str]


@dataclass
class Proxy:
    """The stack's Traefik services that read labels. There are none if Traefik is in another stack."""

    names: list[str] = field(default_factory=list)
    #: Traefik's static options, by names in lower case such as `entrypoints.web.address`.
    options: dict[str, str] = field(default_factory=dict)
    #: The names of entry points and resolvers as they are written, which is how a router must name them. For
    #: example, `entrypoints.websecure` may map to `webSecure`.
    spellings: dict[str, str] = field(default_factory=dict)
    #: Its entry points that are not published, or only at one address.
    private: set[str] = field(default_factory=set)
    on_host_network: bool = False
    #: Whether Traefik is told where to find Docker.
    has_endpoint: bool = False
    #: Why its default TLS options may ask for client certificates; "" if they do not.
    certificate_demand: str = ""
    #: The host folders and volumes from which its file provider reads.
    unseen_files: list[str] = field(default_factory=list)

    @property
    def providers(self) -> set[str]:
        """The providers that Traefik uses. The set is empty if its configuration is not in the project."""
        return _providers(self.options)

    @property
    def known_entry_points(self) -> list[str]:
        return sorted({key.split(".")[1] for key in self.options if key.startswith("entrypoints.")})

    @property
    def default_entry_points(self) -> list[str]:
        """The entry points of a router that names none."""
        known = self.known_entry_points
        return (
            [name for name in known if is_true(self.options.get(f"entrypoints.{name}.asdefault"))]
            or known
            or ["web"]
        )

    @property
    def tcp_ports(self) -> list[int]:
        """The TCP ports of Traefik's entry points.

        The list is empty if its configuration is not in the project.
        """
        addresses = [self.options.get(f"entrypoints.{it}.address", "") for it in self.known_entry_points]
        # Traefik's default entry point is on port 80.
        if self.providers and not addresses:
            return [80]
        found = (re.search(r":([1-9][0-9]{0,4})(/tcp)?$", each) for each in addresses)
        return sorted({int(each[1]) for each in found if each})

    def running(self) -> StackProxy:
        """Return what other stacks have to know if this proxy runs on the cluster's view."""
        lag = _LAG_SECONDS + self._seconds("providers.providersthrottleduration", 2)
        refresh = self._seconds(
            "providers.swarm.refreshseconds", self._seconds("providers.docker.swarmmoderefreshseconds", 15)
        )
        return StackProxy(
            runs=True,
            container_lag_seconds=lag,
            task_lag_seconds=lag + refresh,
            host_network=self.on_host_network,
        )

    def _seconds(self, option: str, default: int) -> int:
        try:
            return math.ceil(
                min(max(parse_duration(self.options.get(option, str(default))), 0), _LONGEST_DELAY_SECONDS)
            )
        except ValueError as error:
            raise InvalidError(f"Traefik's option {option}: {error}") from error

    def entry_point(self, name: str) -> EntryPoint:
        """Return an entry point. What the options do not say about it is guessed from its name."""
        own = below(self.options, f"entrypoints.{name}.")
        is_usual = bool(_SECURE.fullmatch(name) or _PLAIN.fullmatch(name))
        return EntryPoint(
            is_public=name not in self.private if "address" in own else is_usual,
            has_tls=has_tls(below(own, "http.")) if own else bool(_SECURE.fullmatch(name)),
            redirects=bool(below(own, "http.redirections.")),
            middlewares=items(own.get("http.middlewares", "")),
            tls_options=own.get("http.tls.options", "default"),
            unknown=[f"entrypoints.{name}.{key}" for key in own if not _KNOWN_OPTION.fullmatch(key)],
        )


def has_socket(service: Model) -> bool:
    """Return whether the service mounts Docker's socket."""
    return any(is_socket(each.get("source") or "") for each in service.get("volumes", ()))


def is_socket(path: str) -> bool:
    """Return whether a path of a machine is Docker's socket."""
    return path.rstrip("/").endswith("/docker.sock")


def has_tls(options: Mapping[str, str]) -> bool:
    """Return whether the options of a router or entry point turn TLS on."""
    return is_true(options["tls"]) if "tls" in options else bool(below(options, "tls."))


def find_proxy(project: Project, *, has_routers: bool, is_assumed: bool = False) -> Proxy:
    """Find the project's Traefik services that read labels.

    A Traefik that routes only by its own files works here as it is, and is not replaced. `is_assumed` says
    that the user wants Traefik to run on the cluster's view. One whose configuration is not in the project
    is then assumed to read labels. `has_routers` says that some service of the project has the labels of a
    router.
    """
    proxy = Proxy()
    for name, service in project.services.items():
        words = _words(service)
        has_flag = any(word.lower().startswith(("--providers.docker", "--providers.swarm")) for word in words)
        # The image may have any name, because people build their own to add plugins.
        is_custom_image = is_assumed and name == "traefik" and has_socket(service)
        if not (has_flag or is_custom_image or _IMAGE.fullmatch(service.get("image") or "")):
            continue
        try:
            written = list(_options(service))
            written += _file_options(service, project.model, _merged({}, written).get("configfile", ""))
        except (InvalidError, tomllib.TOMLDecodeError) as error:
            raise project.places.error(("services", name), f"Traefik's configuration: {error}") from error
        options = _merged({}, written)
        providers = _providers(options)
        may_read_labels = not providers and (has_socket(service) or is_assumed)
        if providers & {"docker", "swarm"} or may_read_labels or has_routers:
            proxy.on_host_network |= service.get("network_mode") == "host"
            proxy.has_endpoint |= "DOCKER_HOST" in service.get("environment", {}) or any(
                f"providers.{it}.endpoint" in options for it in ("docker", "swarm")
            )
            proxy.names.append(name)
            proxy.options = _merged(proxy.options, options.items())
            proxy.spellings |= _spellings(key for key, _ in written)
            # A Traefik that runs asks for client certificates itself, so its files matter only for
            # Ingresses.
            if not is_assumed:
                try:
                    demand = default_demand(service, project.model, options)
                except InvalidError as error:
                    message = f"Traefik's file provider: {error.message}"
                    raise project.places.error(("services", name), message) from error
                proxy.certificate_demand = proxy.certificate_demand or demand
                proxy.unseen_files += unseen_files(service, options)
            proxy.private |= _private(service, options)
    return proxy


def _merged(options: Mapping[str, str], more: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Merge two sets of options. The result has their names in lower case.

    A later value replaces an earlier one, but lists of middlewares add up, so that none gets lost.
    """
    merged = dict(options)
    for written, value in more:
        key = written.lower()
        if key.endswith(".middlewares"):
            merged[key] = ",".join(dict.fromkeys([*items(merged.get(key, "")), *items(value)]))
        else:
            merged[key] = value
    return merged


def _spellings(options: Iterable[str]) -> dict[str, str]:
    """Return `Proxy.spellings` for options with these names."""
    found: dict[str, str] = {}
    for option in options:
        section, _, rest = option.partition(".")
        name = rest.partition(".")[0]
        found.setdefault(f"{section}.{name}".lower(), name)
    return found


def _words(service: Model) -> list[str]:
    return [*(service.get("entrypoint") or ()), *(service.get("command") or ())]


def _providers(options: Mapping[str, str]) -> set[str]:
    return {key.split(".")[1] for key in options if key.startswith("providers.")}


def _private(service: Model, options: Mapping[str, str]) -> set[str]:
    """Return the entry points that cannot be reached at every address of the machine."""
    anywhere = ("", "0.0.0.0", "::", "[::]")
    published = {str(p["target"]) for p in service.get("ports", ()) if p.get("host_ip", "") in anywhere}
    found = set()
    for key, value in below(options, "entrypoints.").items():
        address, _, port = value.partition("/")[0].rpartition(":")
        is_reached = port in published or service.get("network_mode") == "host"
        if key.partition(".")[2] == "address" and not (is_reached and address in anywhere):
            found.add(key.partition(".")[0])
    return found


def _options(service: Model) -> Iterator[tuple[str, str]]:
    """Yield the options that Traefik gets from its variables and its command line."""
    for name, value in (service.get("file_variables", {}) | service.get("environment", {})).items():
        if name.startswith("TRAEFIK_") and value is not None:
            yield name.removeprefix("TRAEFIK_").lower().replace("_", "."), value
    words = _words(service)
    for word, following in zip(words, [*words[1:], "-"], strict=False):
        if word.startswith("--"):
            name, equals, value = word[2:].partition("=")
            if not equals:
                # The value is the next word, unless that is another option.
                value = "true" if following.startswith("-") else following
            yield name, value


def _file_options(service: Model, model: Model, chosen: str) -> Iterator[tuple[str, str]]:
    """Yield the options in Traefik's configuration files. `chosen` is the value of `--configfile`."""
    names = [*_FILES, posixpath.basename(chosen)] if chosen.endswith((".yml", ".yaml", ".toml")) else _FILES
    for name, text in _configuration_files(service, model, names):
        if files.SOURCE.get().is_placeholder(text):
            raise InvalidError(
                f"{name} is encrypted, so h9s cannot see what protects its entry points: keep the file "
                "readable, and encrypt only its passwords, in variables or separate files"
            )
        documents = [tomllib.loads(text)] if name.endswith(".toml") else yaml_text.documents(text)
        for document in documents:
            yield from flattened("", document)


def _configuration_files(service: Model, model: Model, names: Sequence[str]) -> Iterator[tuple[str, str]]:
    for entry in service.get("volumes", ()):
        if entry.get("local"):
            source = Path(entry["source"])
            named = {posixpath.basename(entry["target"]): source, source.name: source}
            for name in names:
                if files.disk().is_file(path := named.get(name, source / name)):
                    yield name, files.read_text(path)
    for entry in service.get("configs", ()):
        name = posixpath.basename(entry.get("target", entry["source"]))
        config = model["configs"][entry["source"]]
        if name in names:
            yield name, files.read_text(config["file"]) if "file" in config else config.get("content", "")


def flattened(key: str, value: Any) -> Iterator[tuple[str, str]]:
    """Yield the values of a configuration file by their dotted names. A key without a value means "true"."""
    if isinstance(value, dict) and value:
        for name, item in value.items():
            yield from flattened(f"{key}.{name}".removeprefix("."), item)
    else:
        text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
        yield key, "true" if value in (None, {}) else text
