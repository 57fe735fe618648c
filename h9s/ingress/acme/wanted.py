"""Which certificates the Ingresses ask for, and which hosts cannot get one. Pure."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.networking_pb2 import Ingress
from h9s.api.access.confinement import INGRESS_HOSTS, hosts_set_aside, is_confined
from h9s.api.ingress.acme import NAMESPACE, wants_certificates
from h9s.api.ingress.acme_dns import SECRET, DnsSettings
from h9s.api.ingress.ingress_classes import canary_annotation
from h9s.api.ingress.routing.rules import Key, Problem
from h9s.client.informer import key_of
from h9s.syntax.addresses import is_ip

#: Let's Encrypt's limit for one certificate.
MAX_HOSTS = 100
NO_CERTIFICATE = "NoCertificate"


class Wanted(NamedTuple):
    """One certificate that Ingresses ask for. `hosts` are those that may get it, sorted. `problems` say why
    others do not."""

    secret: Key
    hosts: tuple[str, ...]
    ingresses: tuple[Key, ...]
    problems: tuple[Problem, ...]
    #: The hosts that the namespace holds, but that are left out of the order: either they cannot be proven
    #: now, or a wildcard in `hosts` covers them.
    unordered: tuple[str, ...] = ()


@dataclass(frozen=True)
class Demand:
    """What all Ingresses ask for."""

    certificates: tuple[Wanted, ...]
    #: The problems of `tls:` entries without a Secret.
    problems: tuple[Problem, ...]
    #: The namespace that may get certificates for a host.
    holders: Mapping[str, str]
    #: A hash for each host, which changes with any Ingress that asks for the host, and with its DNS
    #: settings. A host that has failed is retried sooner when its version changes.
    versions: Mapping[str, str]
    dns: DnsSettings | None


def digest(*parts: object) -> str:
    """Return a short name for these values."""
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def demand_of(
    ingresses: Iterable[Ingress],
    served: Collection[Key],
    recorded: Mapping[str, str],
    *,
    dns: DnsSettings | None = None,
    namespaces: Iterable[ObjectMeta] = (),
) -> Demand:
    """Return the certificates that the Ingresses ask for.

    `ingresses` are those of all classes, so that howbe-ingresses of different classes agree. `served` are
    those of this howbe-ingress. `recorded` has the namespaces that have got certificates, by host.
    """
    by_age = sorted(
        (one for one in ingresses if not one.metadata.HasField("deletion_timestamp")),
        # A canary must not take a host from its main Ingress.
        key=lambda one: (bool(canary_annotation(one)), one.metadata.creation_timestamp.seconds, key_of(one)),
    )
    served = set(served) - {key_of(one) for one in by_age if canary_annotation(one)}
    holders = _holders(by_age, recorded)
    ingresses_by_secret: dict[Key, dict[Key, Ingress]] = defaultdict(dict)
    versions: dict[str, str] = {}
    problems = []
    for ingress in by_age:
        key, metadata = key_of(ingress), ingress.metadata
        version = digest(metadata.uid, metadata.generation, sorted(metadata.annotations.items()))
        for tls in ingress.spec.tls:
            if tls.secret_name:
                ingresses_by_secret[key[0], tls.secret_name][key] = ingress
            elif key in served and wants_certificates(ingress):
                problems.append(
                    Problem(key, NO_CERTIFICATE, "an entry of tls has no secretName to keep it in")
                )
            for host in map(str.lower, tls.hosts):
                if holders[host] == key[0]:
                    versions[host] = digest(versions.get(host), version)
    if dns is not None:
        versions |= {host: digest(one, dns.version) for host, one in versions.items() if dns.covers(host)}
    proofs = _Proofs(dns, namespaces, holders)
    certificates = tuple(
        _wanted(secret, named, holders, served, proofs)
        for secret, named in ingresses_by_secret.items()
        if any(key in served for key in named) and all(map(wants_certificates, named.values()))
    )
    return Demand(certificates, tuple(problems), holders, versions, dns)


def _holders(by_age: Sequence[Ingress], recorded: Mapping[str, str]) -> dict[str, str]:
    """Return the namespace that holds each host.

    A namespace that has got a certificate for a host keeps the host as long as one of its Ingresses names it.
    Any other host belongs to the namespace of the oldest Ingress that names either the host or a wildcard for
    it. The exception is h9s-system, which has the web page's name: it loses no host to a wildcard.
    """
    holders: dict[str, str] = {}
    for ingress in by_age:
        namespace, spec = ingress.metadata.namespace, ingress.spec
        named = [*(rule.host for rule in spec.rules), *(host for tls in spec.tls for host in tls.hosts)]
        for host in map(str.lower, named):
            if recorded.get(host) == namespace:
                holders[host] = namespace
            elif namespace == NAMESPACE:
                holders.setdefault(host, namespace)
            else:
                holders.setdefault(host, holders.get(_wildcard_for(host), namespace))
    return holders


class _Proofs:
    """Decides which hosts a namespace may prove to the authority.

    HTTP can prove only names that lead to the cluster, but the DNS provider's credentials can prove any
    name of their zones. So a confined namespace may prove by DNS only the hosts that are set aside for it.
    """

    def __init__(
        self, dns: DnsSettings | None, namespaces: Iterable[ObjectMeta], holders: Mapping[str, str]
    ) -> None:
        self._dns = dns
        #: For each namespace: whether it is confined, and the hosts that its annotation sets aside for it.
        self._set_aside = {one.name: (is_confined(one), hosts_set_aside(one) or ()) for one in namespaces}
        #: Pairs of a host and a namespace that holds it or has set it aside. Each pair is stored under two
        #: keys: its host, such as `a.example.com`, and the wildcard for it, `*.example.com`.
        self._claims: dict[str, set[tuple[str, str]]] = defaultdict(set)
        listed = ((host, name) for name, (_, hosts) in self._set_aside.items() for host in hosts)
        for host, namespace in (*holders.items(), *listed):
            for name in (host, _wildcard_for(host)):
                self._claims[name].add((host, namespace))

    def obstacle(self, host: str, namespace: str) -> str:
        """Return why the host cannot be proven for the namespace, or ""."""
        if self._dns is None or not self._dns.covers(host):
            if not host.startswith("*."):
                return ""
            missing = f"there is no {SECRET}" if self._dns is None else f"{SECRET} does not list its domain"
            return f"only DNS can validate a wildcard, and {missing}"
        # A namespace that is not known yet counts as confined.
        confined, own = self._set_aside.get(namespace, (True, ()))
        # A host that is refused here is not proven by HTTP instead, because the authority would reuse a
        # recent DNS proof of another namespace.
        if confined and host not in own and _wildcard_for(host) not in own:
            return (
                f"DNS validates it for a confined namespace only if its annotation {INGRESS_HOSTS} lists it"
            )
        if confined and any(other != namespace and name not in own for name, other in self._claims[host]):
            return "the certificate would be valid for a host of another namespace"
        return self._dns.problem


def _wildcard_for(host: str) -> str:
    return "*." + host.partition(".")[2]


def _wanted(
    secret: Key,
    ingresses: Mapping[Key, Ingress],
    holders: Mapping[str, str],
    served: Collection[Key],
    proofs: _Proofs,
) -> Wanted:
    hosts: set[str] = set()
    unprovable: set[str] = set()
    problems = []
    for key, ingress in ingresses.items():
        for tls in ingress.spec.tls:
            if tls.secret_name != secret[1]:
                continue
            if not tls.hosts:
                problems.append(
                    Problem(key, NO_CERTIFICATE, f"the tls entry of secret {secret[1]!r} has no hosts")
                )
            for host in map(str.lower, tls.hosts):
                if reason := _obstacle(host, secret[0], holders):
                    problems.append(Problem(key, NO_CERTIFICATE, f"{host}: {reason}"))
                elif reason := proofs.obstacle(host, secret[0]):
                    problems.append(Problem(key, NO_CERTIFICATE, f"{host}: {reason}"))
                    unprovable.add(host)
                else:
                    hosts.add(host)
    if len(hosts) > MAX_HOSTS:
        message = f"secret {secret[1]!r} is for {len(hosts)} hosts; the limit is {MAX_HOSTS}"
        problems = [Problem(key, NO_CERTIFICATE, message) for key in ingresses]
        hosts = set()
    own = tuple(key for key in ingresses if key in served)
    # Let's Encrypt refuses an order with a host and a wildcard for it.
    covered = {host for host in hosts if _wildcard_for(host) in hosts - {host}}
    reported = tuple(one for one in problems if one.ingress in served)
    return Wanted(secret, tuple(sorted(hosts - covered)), own, reported, tuple(sorted(unprovable | covered)))


def _obstacle(host: str, namespace: str, holders: Mapping[str, str]) -> str:
    """Return why the namespace gets no certificate for the host, or ""."""
    if is_ip(host):
        return "certificates are ordered only for DNS names, not for IP addresses"
    if holders[host] != namespace:
        return "an Ingress of another namespace holds this host"
    return ""
