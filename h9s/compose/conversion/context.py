"""What the parts of a conversion share: names, labels, and the objects so far.

A `Keys` is one mapping of the Compose project. Its `take` reads a key and marks it as converted, `note` warns
about a key, and `lose` warns of a lost function.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from h9s._pb.docker_view_pb2 import DescribedPort
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stack_names import digest, object_name
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.routing import Routing
from h9s.compose.conversion.secret_names import SecretNames, content_key
from h9s.compose.files import SOURCE
from h9s.compose.project import FromVariable, Model
from h9s.syntax import names

_TRAEFIK_PASSWORDS = re.compile(r"traefik\..*auth.*\.users", re.IGNORECASE)
PASSWORD_LABELS = re.compile(
    rf"{_TRAEFIK_PASSWORDS.pattern}|caddy.*\.basic_?auth(_[0-9]+)?\..+", re.IGNORECASE
)
_ENCRYPTED = (
    "it gets text that sops has encrypted, which only a sync can decrypt: deploy it with `howbectl sync`, or "
    "decrypt the file first"
)
_SWARM_KEYS = ("mode", "replicas", "placement", "restart_policy", "update_config")


def label_value(name: str) -> str:
    """Return a label value for the name, which is the name itself if a label can hold it."""
    return object_name(name) if names.label_value_problem(name) else name


def metadata_of(
    keys: Keys,
    key: str = "labels",
    *,
    is_described: bool = False,
    passwords: re.Pattern[str] = PASSWORD_LABELS,
) -> Model:
    """Return Docker's labels as labels and, where a label cannot hold the value, as annotations.

    A name that suits neither is left out, with a warning. There is no warning if `is_described`: programs
    then find all of the service's labels in the Docker view.
    """
    metadata: Model = {"labels": {}, "annotations": {}}
    given = keys.take(key, {})
    for name, value in given.items():
        if passwords.fullmatch(name):
            # Password hashes go only into a Secret, because whoever may see pods sees their annotations.
            continue
        if names.label_key_problem(name):
            if not is_described:
                keys.note(key, "ignored: no label or annotation can have this name", about=repr(name))
        else:
            is_label = key == "labels" and not names.label_value_problem(value or "")
            metadata["labels" if is_label else "annotations"][name] = value or ""
    return metadata


@dataclass
class Stack:
    """A project while it is converted."""

    name: str
    namespace: str
    directory: str
    #: The top-level mapping of the project. All warnings are collected below it.
    top: Keys
    routing: Routing
    #: The external secrets, configs and volumes that are known to exist, by their section and key.
    externals: frozenset[tuple[str, str]] = frozenset()
    secret_names: SecretNames = field(default_factory=SecretNames)
    #: The services that keep the values of variables in their pods' spec.
    plain_services: Collection[str] = ()
    #: The services whose pods stay without the annotation `LIKE_DOCKER`.
    spared_services: Collection[str] = ()
    #: The names that the Secrets have got so far, by `content_key`.
    named_secrets: dict[str, str] = field(default_factory=dict)
    #: The services that have values of variables, whether in a Secret or not.
    services_with_values: set[str] = field(default_factory=set)
    #: The manifests so far by kind and name, each with what it was made from.
    manifests: dict[tuple[str, str], tuple[Model, Keys]] = field(default_factory=dict)
    #: The names of SMB shares that are not mounted, because services keep using the ordinary volume that
    #: an earlier version of h9s created in their place.
    stand_ins: set[str] = field(default_factory=set)
    #: The claims that an earlier version created in place of a share, and that the share now replaces.
    replaced_claims: set[str] = field(default_factory=set)
    #: By the name of each Ingress: the value of its annotation `ENTRY_POINTS`.
    entry_points: dict[str, str] = field(default_factory=dict)
    #: What each named volume has become in the pods that mount it, such as `{"hostPath": ...}`.
    volume_sources: dict[str, list[Model]] = field(default_factory=dict)

    def entry(self, section: str, name: str) -> Keys:
        """Return a service, network, volume, config or secret."""
        return self.top.section(section).section(name)

    def selector(self, service: str = "") -> dict[str, str]:
        """Return the labels of the stack's objects, or of one service's."""
        return {STACK_LABEL: self.name} | ({SERVICE_LABEL: label_value(service)} if service else {})

    def add(self, kind: str, name: str, body: Model, origin: Keys, metadata: Model | None = None) -> None:
        """Add an object of a kind such as `apps/v1/Deployment`.

        `origin` is the part of the project that the object is made from. Raises InvalidError if another
        service, volume or other entry has already made an object of this kind and name.
        """
        api_version, _, kind = kind.rpartition("/")
        _, first = self.manifests.get((kind, name), (None, origin))
        # The first two keys of a path name the entry, such as `services.web`.
        if first.path[:2] != origin.path[:2]:
            other = ".".join(map(str, first.path[:2]))
            raise origin.error("", f"it would be the {kind} {name!r}, and so would {other}: rename one")
        metadata = {"name": name, "namespace": self.namespace, **(metadata or {})}
        metadata["labels"] = metadata.get("labels", {}) | self.selector(_service_of(origin))
        manifest = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}
        self.manifests[kind, name] = manifest, origin
        # The object would contain text that is still encrypted with sops.
        if SOPS_MARK in str(body):
            origin.lose("", _ENCRYPTED)

    def add_files(
        self, kind: str, stem: str, files: Mapping[str, bytes], origin: Keys, metadata: Model | None = None
    ) -> str:
        """Add a ConfigMap or Secret and return its name.

        The name changes with the content: so a change replaces the pods as an update does, and the old pods
        keep the old content.
        """
        body: Model = {"immutable": True}
        contents = {}
        for key, given in files.items():
            # In a sync, placeholders stand for decrypted values. Only a Secret may get the real ones.
            content = SOURCE.get().reveal(given) if kind == "Secret" else given
            contents[key] = content
            if SOPS_MARK.encode() in content:
                origin.lose("", _ENCRYPTED)
            text = _text(content) if kind == "ConfigMap" else None
            part = "binaryData" if kind == "ConfigMap" and text is None else "data"
            body.setdefault(part, {})[key] = base64.b64encode(content).decode() if text is None else text
        name = f"{stem}-{digest([self.name, origin.path[:2], body])}"
        if kind == "Secret":
            service = self.selector(_service_of(origin)).get(SERVICE_LABEL, "")
            key = content_key(stem, service, contents)
            if key in self.named_secrets:
                return self.named_secrets[key]
            stack_mark = "" if service else digest(self.name)[:4]
            name = self.secret_names.name(key, stem, name, stack_mark, self._has_secret)
            self.named_secrets[key] = name
        self.add(f"v1/{kind}", name, body, origin, metadata)
        return name

    def _has_secret(self, name: str) -> bool:
        return ("Secret", name) in self.manifests


def _service_of(origin: Keys) -> str:
    """Return the service that a part of the project belongs to, or ""."""
    return str(origin.path[1]) if origin.path[:1] == ("services",) else ""


@dataclass
class Service:
    """A service while it is converted, and the parts of its pod."""

    stack: Stack
    name: str
    keys: Keys
    #: The labels and annotations of its pod.
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    #: The pod's spec and the service's container, as a manifest writes them.
    pod: Model = field(default_factory=dict)
    container: Model = field(default_factory=dict)
    #: The names of the pod's volumes, by their sources as JSON.
    volume_names: dict[str, str] = field(default_factory=dict)
    #: Where the entries of its own `volumes` are mounted.
    own_targets: set[str] = field(default_factory=set)
    #: The data that the service may write to and that outlives its pod: names of claims, and host paths.
    written: set[str] = field(default_factory=set)
    #: The named volumes that it mounts and that are on one machine.
    local_volumes: set[str] = field(default_factory=set)
    #: The ports that the service's Ingresses or hosts name. The value is False if all routes to the port
    #: are closed.
    routed_ports: dict[int, bool] = field(default_factory=dict)
    #: Whether the service has labels for a Traefik that runs.
    is_proxied: bool = False
    #: The labels that give such a Traefik the hosts of `x-h9s-host`, and the URLs of these hosts.
    host_labels: dict[str, str] = field(default_factory=dict)
    host_urls: list[str] = field(default_factory=list)
    #: Whether any service in its pod has such hosts.
    has_proxied_hosts: bool = False
    #: Whether that Traefik runs in the service's pod.
    has_traefik: bool = False
    #: Whether clients reach a proxy, such as Traefik, at the service's published ports.
    has_proxy_ports: bool = False
    #: The service's `ports` and `expose`.
    described_ports: list[DescribedPort] = field(default_factory=list)

    def metadata_of(self, keys: Keys) -> Model:
        """Return the labels of the service, or of its `deploy`."""
        # The pods of an earlier release have Caddy's passwords already, and would be replaced without them.
        passwords = PASSWORD_LABELS if self.is_like_docker else _TRAEFIK_PASSWORDS
        return metadata_of(keys, is_described=self.stack.routing.is_viewed, passwords=passwords)

    def hides(self, text: object) -> bool:
        """Return whether the service must get this text from a Secret, because it has a variable's value."""
        if not isinstance(text, FromVariable):
            return False
        name = label_value(self.name)
        self.stack.services_with_values.add(name)
        return name not in self.stack.plain_services

    @property
    def is_like_docker(self) -> bool:
        """Whether the service gets what earlier releases left out of a container's surroundings."""
        return label_value(self.name) not in self.stack.spared_services

    @property
    def object_name(self) -> str:
        return object_name(self.name)

    @property
    def deploy(self) -> Keys:
        return self.keys.section("deploy")

    @property
    def replicas(self) -> int:
        replicas = self.deploy.integer("replicas", self.keys.integer("scale", 1))
        if self.keys.integer("scale", replicas) != replicas:
            raise self.keys.error("scale", "it differs from deploy.replicas: keep one")
        return replicas

    @property
    def is_for_swarm(self) -> bool:
        """Whether the service is taken to be written for Swarm, because its `deploy` has one of
        `_SWARM_KEYS`.

        One such key is enough, even `replicas`, which Compose knows too. Where Swarm and Compose differ,
        as in restarts and health checks, such a service acts as in Swarm, and any other as in Compose.
        """
        return any(key in self.deploy for key in _SWARM_KEYS)

    @property
    def writes_alone(self) -> bool:
        """Whether the service has data that only one of its pods may use at a time, as a database has."""
        return bool(self.written) and (self.deploy.peek("mode") == "global" or self.replicas <= 1)


def _text(content: bytes) -> str | None:
    try:
        return content.decode()
    except UnicodeDecodeError:
        return None
