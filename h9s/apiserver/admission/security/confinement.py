"""The rules for a confined namespace that go beyond Pod Security: it must not take the traffic or the files
of other namespaces. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from h9s._pb import core_pb2, network_pb2, networking_pb2, services_pb2
from h9s.api.access.confinement import INGRESS_HOSTS
from h9s.api.ingress.auth_urls import confined_auth_problem
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network import cluster_network
from h9s.api.network.services import uses_builtin_load_balancer
from h9s.api.stacks import stack_labels
from h9s.api.stacks.docker_view import DOCKER_SOCKET
from h9s.apiserver.admission.security.policy import Policy
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.syntax.caches import bounded_cache, cached_property

INGRESS = kind_of(networking_pb2.Ingress)
SERVICE = kind_of(services_pb2.Service)
_FIRST_UNPRIVILEGED_PORT = 1024


def pod_problems(pod: core_pb2.Pod | core_pb2.PodTemplateSpec) -> list[str]:
    """Return the pod's problems that the level baseline does not cover. Most are things that the node would
    do for the pod as root and from its own address, such as mounting a share."""
    names = (each.name for each in pod.spec.volumes if each.HasField("nfs"))
    problems = [f'volume "{name}" must not name an NFS export: use a claim' for name in names]
    problems += [
        f'volume "{each.name}" must not name an SMB share, since the node would connect to it: use a claim'
        " for a folder where an administrator has mounted it"
        for each in pod.spec.volumes
        if each.HasField("csi")
    ]
    problems += [
        f'annotation "{key}" must not be set, since the cluster\'s docker.sock shows the stacks of other '
        "namespaces and does not answer in a confined one"
        for key in sorted(docker_socket_annotations(pod))
    ]
    return problems + [
        f'annotation "{key}" must not be set, since the node would ask these name servers: use '
        "spec.dnsConfig, or leave out `dns` in a Compose file"
        for key in sorted(name_server_annotations(pod))
    ]


def name_server_annotations(pod: core_pb2.Pod | core_pb2.PodTemplateSpec) -> dict[str, str]:
    """Return the pod's annotations that set DNS servers, for the whole pod or for one container."""
    return _annotations(pod, stack_labels.DNS)


def docker_socket_annotations(pod: core_pb2.Pod | core_pb2.PodTemplateSpec) -> dict[str, str]:
    """Return the pod's annotations that ask for the cluster's docker.sock, for the whole pod or for one
    container."""
    return _annotations(pod, DOCKER_SOCKET)


def _annotations(pod: core_pb2.Pod | core_pb2.PodTemplateSpec, name: str) -> dict[str, str]:
    of_container = stack_labels.for_container(name, "")
    return {
        key: value
        for key, value in pod.metadata.annotations.items()
        if (key == name or key.endswith(of_container)) and value.strip()
    }


def claims_of(obj: ApiObject | None) -> frozenset[str]:
    """Return what the object takes that only one namespace can have. These "claims" are unrelated to volumes.

    For an Ingress they are its hosts. For a Service they are the ports (`80/TCP`) that it may have at the
    addresses of nodes.
    """
    if isinstance(obj, services_pb2.Service):
        is_outside = uses_builtin_load_balancer(obj.spec) or obj.spec.external_ips
        return frozenset(f"{each.port}/{each.protocol}" for each in obj.spec.ports if is_outside)
    if not isinstance(obj, networking_pb2.Ingress):
        return frozenset()
    hosts = {rule.host.lower() for rule in obj.spec.rules} - {""}
    if obj.metadata.annotations.get(f"{NGINX_PREFIX}from-to-www-redirect", "false") != "false":
        hosts |= {each[4:] if each.startswith("www.") else f"www.{each}" for each in hosts if "*" not in each}
    return frozenset(hosts.union(host.lower() for tls in obj.spec.tls for host in tls.hosts))


class Confinement:
    """Judges the Ingresses and Services of one namespace.

    Its reads add no guards to the transaction, so a concurrent change to what it has read goes unnoticed.
    """

    def __init__(self, keys: ReadWriteSet, namespace: str, policies: Mapping[str, Policy]) -> None:
        """Prepare to judge the objects of `namespace`. `policies` has the policies of all namespaces, by
        name."""
        self._keys = keys
        self._hosts = policies[namespace].hosts
        self._auth_urls = policies[namespace].auth_urls
        self._others = {name: policy for name, policy in policies.items() if name != namespace}

    def problems(self, obj: networking_pb2.Ingress | services_pb2.Service) -> Iterator[str]:
        """Yield what the object may not have. No other namespace is named: the caller may not know of it."""
        if isinstance(obj, services_pb2.Service):
            yield from self._service_problems(obj)
            return
        if obj.spec.HasField("default_backend"):
            yield "spec.defaultBackend would get requests for all unknown hosts: use a rule for the path /"
        if not all(rule.host for rule in obj.spec.rules):
            yield "each of spec.rules must name its host"
        if not all(tls.hosts for tls in obj.spec.tls):
            yield "each of spec.tls must name its hosts"
        domain = self._network.spec.cluster_domain if self._network else cluster_network.DEFAULT_DOMAIN
        if problem := confined_auth_problem(obj, self._auth_urls, domain):
            yield problem
        for host in sorted(claims_of(obj)):
            if problem := self._host_problem(host):
                yield f'host "{host}" {problem} (see the namespace\'s annotation {INGRESS_HOSTS})'

    def _host_problem(self, host: str) -> str:
        """Return why the namespace may not use the host, or "" if it may.

        A namespace with reserved hosts may use only those, and the hosts under a reserved wildcard. A
        namespace without any may use every host but no wildcard. A host that is not reserved by name must not
        belong to another namespace.
        """
        reserved = self._hosts or ()
        wildcard = f"*.{host.partition('.')[2]}"
        if host in reserved:
            return ""
        if wildcard not in reserved and (self._hosts is not None or host == wildcard):
            return "is not reserved for this namespace"
        taken = self._hosts_of_others
        is_taken = host in taken or (wildcard in taken and wildcard not in reserved)
        return "belongs to another namespace" if is_taken else ""

    def _service_problems(self, service: services_pb2.Service) -> Iterator[str]:
        if service.spec.external_ips:
            yield "spec.externalIPs must not be set"
        if not uses_builtin_load_balancer(service.spec):
            return
        ranges = cluster_network.ranges_of(self._network) if self._network else None
        if ranges is not None and ranges.load_balancers and service.spec.load_balancer_ip:
            return
        # Without an address from a pool, it answers at the addresses that all namespaces share.
        for port in service.spec.ports:
            if port.port < _FIRST_UNPRIVILEGED_PORT or (
                ranges is not None and port.port in ranges.node_ports
            ):
                yield (
                    f"port {port.port} of the nodes is not for load balancers: use an Ingress, or a port "
                    f"from {_FIRST_UNPRIVILEGED_PORT} upwards that is not a node port"
                )
            elif f"{port.port}/{port.protocol}" in self._ports_of_others:
                yield f"port {port.port} of the nodes belongs to another namespace"

    @cached_property
    def _network(self) -> network_pb2.ClusterNetwork | None:
        stored = self._keys.peek(cluster_network.CLUSTER_NETWORK, "", cluster_network.NAME)
        return network_pb2.ClusterNetwork.FromString(stored) if stored else None

    @cached_property
    def _hosts_of_others(self) -> set[str]:
        values = (value for name in self._others for _, value in self._keys.scan_unguarded(INGRESS, name))
        set_aside = (policy.hosts or () for policy in self._others.values())
        return set[str]().union(
            *set_aside, *(_stored_claims(networking_pb2.Ingress, each) for each in values)
        )

    @cached_property
    def _ports_of_others(self) -> set[str]:
        values = (value for name in self._others for _, value in self._keys.scan_unguarded(SERVICE, name))
        return set[str]().union(*(_stored_claims(services_pb2.Service, each) for each in values))


@bounded_cache(16_384)
def _stored_claims(of: type[networking_pb2.Ingress | services_pb2.Service], value: bytes) -> frozenset[str]:
    return claims_of(of.FromString(value))
