"""Generates /etc/hosts and /etc/resolv.conf for pods whose runtime does not, or that need more than it
writes. The functions are pure, except for reading the host's files and routes."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass
from pathlib import Path

from h9s._pb import core_pb2
from h9s.api.stacks.stack_labels import is_like_docker
from h9s.kubelet.containers import annotated
from h9s.network.source_address import source_towards

HOSTS, RESOLV_CONF = "/etc/hosts", "/etc/resolv.conf"
PATHS = (HOSTS, RESOLV_CONF)
#: The address of systemd-resolved, and the file with the servers that it forwards to.
_SYSTEMD_STUB = "127.0.0.53"
_SYSTEMD_RESOLV_CONF = "/run/systemd/resolve/resolv.conf"
#: The longest name that the kernel takes for a host.
_HOSTNAME_LIMIT = 63
#: Programs tell by the first line that the file is generated for a pod.
_LOCAL_HOSTS = """\
# Kubernetes-managed hosts file.
127.0.0.1\tlocalhost
::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
fe00::0\tip6-mcastprefix
fe00::1\tip6-allnodes
fe00::2\tip6-allrouters
"""
#: Names with fewer dots are looked up in the search domains first: `db.shop.svc` has two, and the name of a
#: port, such as `_http._tcp.db.shop.svc`, has four.
_NDOTS = "5"
#: The usual resolvers ignore further servers.
_MOST_SERVERS = 3


@dataclass(frozen=True)
class ClusterNames:
    """The cluster's DNS domain and server."""

    #: The last part of every full name.
    domain: str = "cluster.local"
    #: The address of the cluster's DNS; empty if it does not answer.
    server: str = ""


NO_NAMES = ClusterNames()


def files(
    pod: core_pb2.Pod, *, pod_ip: str, names: ClusterNames = NO_NAMES, connected: bool = False
) -> dict[str, str]:
    """Return the generated files, by path. The runtime provides those that are missing here. `connected` says
    that the howbelet, and not the runtime, connects pods to the network. It then has to provide both files
    for each pod that has its own network. Raises OSError, InvalidError."""
    contents = {}
    connected = connected and not pod.spec.host_network
    # These names come from an annotation, and stand for the pod's machine, like Docker's `host-gateway`.
    gateway_names = annotated.gateway_names(pod)
    if connected or pod.spec.host_aliases or pod.spec.subdomain or gateway_names or annotated.own_names(pod):
        machine = _read(HOSTS) if pod.spec.host_network else ""
        gateway = _machine_address(pod_ip) if gateway_names else ""
        contents[HOSTS] = hosts(pod, pod_ip=pod_ip, machine=machine, gateway=gateway, domain=names.domain)
    has_own_dns_settings = pod.spec.dns_policy == "None" or pod.spec.HasField("dns_config")
    uses_cluster_dns = bool(names.server) and asks_cluster(pod)
    if has_own_dns_settings or uses_cluster_dns or connected or annotated.name_servers(pod):
        machine = "" if pod.spec.dns_policy == "None" else machine_resolver(pod)
        contents[RESOLV_CONF] = resolv_conf(pod, machine=machine, names=names)
    return contents


def asks_cluster(pod: core_pb2.Pod) -> bool:
    """Return whether the pod uses the cluster's DNS, by its dnsPolicy."""
    policy = pod.spec.dns_policy
    if policy == "ClusterFirstWithHostNet":
        return True
    return policy in ("", "ClusterFirst") and not pod.spec.host_network


def hostname(pod: core_pb2.Pod, *, domain: str = NO_NAMES.domain) -> str:
    """Return the pod's host name, with its domain if setHostnameAsFQDN is set."""
    if given := annotated.host_name(pod):
        return given
    if pod.spec.set_hostname_as_fqdn and pod.spec.subdomain:
        return full_name(pod, domain=domain)
    return _short_name(pod)


def full_name(pod: core_pb2.Pod, *, domain: str = NO_NAMES.domain) -> str:
    """Return the pod's DNS name in the cluster. Only pods with a subdomain have one."""
    return f"{_short_name(pod)}.{pod.spec.subdomain}.{pod.metadata.namespace}.svc.{domain}"


def hosts(
    pod: core_pb2.Pod, *, pod_ip: str, machine: str = "", gateway: str = "", domain: str = NO_NAMES.domain
) -> str:
    """Return the content of /etc/hosts. `machine` is the host's own file, for pods that use the host's
    network. `gateway` is the address of the names that stand for the pod's machine."""
    extra = [[alias.ip, *alias.hostnames] for alias in pod.spec.host_aliases]
    if gateway:
        extra.append([gateway, *annotated.gateway_names(pod)])
    own = []
    if pod_ip and not pod.spec.host_network:
        taken = {name for entry in extra for name in entry[1:]}
        own.append([pod_ip, *_own_names(pod, domain, taken)])
    # The first entry with a name wins. Docker puts the container's own entry last, and Kubernetes first.
    entries = [*extra, *own] if is_like_docker(pod) else [*own, *extra]
    start = (machine or _LOCAL_HOSTS).rstrip("\n")
    return "\n".join([start, *map("\t".join, entries)]) + "\n"


def _own_names(pod: core_pb2.Pod, domain: str, taken: Container[str]) -> list[str]:
    """Return the names of the pod's address. The first one is what `hostname -f` prints.

    An alias that another entry has `taken` is left out. Docker has aliases only in its DNS, which comes last.
    """
    own = annotated.host_name(pod) or _short_name(pod)
    aliases = [name for name in annotated.own_names(pod) if name not in taken]
    names = [own, own.partition(".")[0], *aliases]
    if own_domain := annotated.domain_name(pod):
        names.insert(0, f"{own}.{own_domain}")
    if pod.spec.subdomain:
        names.insert(0, full_name(pod, domain=domain))
    return _once(names)


def machine_resolver(pod: core_pb2.Pod, *, read: Callable[[str], str] | None = None) -> str:
    """Return the host's /etc/resolv.conf for this pod. If the host uses systemd-resolved, a pod with its own
    network cannot reach that, and gets the servers that it forwards to."""
    read = read or _read
    text = read(RESOLV_CONF)
    servers = [words[1] for words in _entries(text) if words[0] == "nameserver" and len(words) > 1]
    if pod.spec.host_network or set(servers) != {_SYSTEMD_STUB}:
        return text
    return read(_SYSTEMD_RESOLV_CONF) or text


def resolv_conf(pod: core_pb2.Pod, *, machine: str, names: ClusterNames = NO_NAMES) -> str:
    """Return the content of /etc/resolv.conf: the cluster's or the host's settings, with the pod's dnsConfig.
    A server on the host's loopback address is left out if the pod has its own network."""
    config = pod.spec.dns_config
    entries = _entries(machine)
    # Resolvers search the root anyway; with "." in the list, old versions of musl find nothing there.
    searches = [name for words in entries if words[0] == "search" for name in words[1:] if name != "."]
    if names.server and asks_cluster(pod):
        servers = [names.server]
        services = f"svc.{names.domain}"
        searches = [f"{pod.metadata.namespace}.{services}", services, names.domain, *searches]
        options = {"ndots": _NDOTS}
    else:
        servers = [words[1] for words in entries if words[0] == "nameserver" and len(words) > 1]
        if not pod.spec.host_network:
            servers = [server for server in servers if not _is_loopback(server)]
        servers = [*annotated.name_servers(pod)] or servers
        options = dict(_option(text) for words in entries if words[0] == "options" for text in words[1:])
    options |= {option.name: option.value for option in config.options}
    servers = _once([*servers, *config.nameservers])[:_MOST_SERVERS]
    lines = [f"nameserver {server}" for server in servers]
    if domains := _once([*searches, *config.searches]):
        lines.append(f"search {' '.join(domains)}")
    if options:
        texts = (f"{name}:{value}" if value else name for name, value in options.items())
        lines.append(f"options {' '.join(texts)}")
    return "\n".join(lines) + "\n"


def _machine_address(pod_ip: str) -> str:
    """Return the host's address towards the pod, which is that of its bridge. The node's own address would
    not do, since it may be a loopback address."""
    # The port does not matter: only the route is looked up.
    return source_towards(pod_ip or "127.0.0.1", 9)


def _entries(text: str) -> list[list[str]]:
    return [line.split() for line in text.splitlines() if line.strip() and line[0] not in "#;"]


def _short_name(pod: core_pb2.Pod) -> str:
    return (pod.spec.hostname or pod.metadata.name)[:_HOSTNAME_LIMIT].rstrip("-.")


def _option(text: str) -> tuple[str, str]:
    name, _, value = text.partition(":")
    return name, value


def _once(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(texts))


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address.partition("%")[0]).is_loopback
    except ValueError:
        return False


def _read(path: str) -> str:
    """Return the content of a file of the host, or "" if it does not exist."""
    file = Path(path)
    return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""
