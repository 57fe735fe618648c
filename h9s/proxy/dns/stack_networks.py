"""Decides which Services a name stands for when a pod on the networks of stacks asks for it. No I/O.

The answer depends on the pod that asks, the *asker*, so these names are not in the zone. A Service in the
asker's own namespace wins. Another stack's Service counts only if no third stack has the same name on the
asker's networks.

Services have the labels of their shared networks, so their names resolve even while they have no pod.
Services that an earlier version of h9s has deployed lack these labels. They count as being on the networks
of their latest pods.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, TypeVar

from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.services_pb2 import Service
from h9s.api.access.confinement import is_confined
from h9s.api.backups import backups
from h9s.api.stacks import stack_labels
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.stacks.shared_networks import allowed_networks, effective_labels
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK, object_name
from h9s.client.informer import Key, key_of
from h9s.proxy.policy.pods import PodInfo, pod_info

K = TypeVar("K")
V = TypeVar("V")


class _Member(NamedTuple):
    """A member of networks: one service of a stack, as the labels of its pods name it."""

    namespace: str
    stack: str
    service: str


class _Network(NamedTuple):
    """A network of a stack, or one that stacks share."""

    name: str
    #: The namespace of a stack's own network; "" for a shared one. The name of an own network is made from
    #: those of the stack and the network, such as `shop_default`.
    namespace: str = ""


class SharedNames:
    """The names of stacks' services on their networks. Use `*_changed` as handlers of informers."""

    def __init__(self, nodes: Iterable[str] = ()) -> None:
        """Start without names. `nodes` are those on this machine, whose pods ask here."""
        #: Increases whenever `knows` may answer differently.
        self.version = 0
        #: False while pods, namespaces and policies are still being read.
        self.is_ready = True
        #: The address range of the cluster's pods; "" until it is known.
        self.pod_range = ""
        self._nodes = frozenset(nodes)
        #: All Services, under each of their names and aliases.
        self._by_name: dict[str, dict[Key, Service]] = {}
        #: The Services that select the pods of each member.
        self._services: dict[_Member, dict[Key, Service]] = {}
        self._pods: dict[_Member, dict[Key, Pod]] = {}
        #: The networks that the latest pods of each service were on.
        self._latest: dict[_Member, set[_Network]] = {}
        #: The pods on this machine, which are the possible askers.
        self._local: dict[Key, PodInfo] = {}
        #: Those of them that belong to rehearsals.
        self._rehearsed: dict[Key, PodInfo] = {}
        #: Whether each namespace is confined.
        self._confined: dict[str, bool] = {}
        #: The shared networks that a namespace may join; None if it may join all.
        self._allowed_networks: dict[str, frozenset[str] | None] = {}
        #: A copy of a stack that is restored from a backup is isolated by a NetworkPolicy. These are the
        #: stacks that such policies select, by namespace and policy. "" stands for all stacks of the
        #: namespace.
        self._isolated: dict[str, dict[Key, str]] = {}

    def service_changed(self, old: Service | None, new: Service | None) -> None:
        self.version += 1
        # Take the old Service out of the indexes, then put the new one in.
        for service, value in ((old, None), (new, new)):
            if service is not None:
                _put(self._services, _selected(service), key_of(service), value)
                for name in _names(service):
                    _put(self._by_name, name, key_of(service), value)
        if old is not None:
            self._note_networks(_selected(old))

    def pod_changed(self, old: Pod | None, new: Pod | None) -> None:
        if old is not None:
            self._local.pop(key_of(old), None)
            self._rehearsed.pop(key_of(old), None)
        if new is not None and new.spec.node_name in self._nodes and (info := pod_info(new)):
            self._local[info.key] = info
            if is_rehearsal(info.namespace):
                self._rehearsed[info.key] = info
        if old is not None and new is not None and old.metadata.labels == new.metadata.labels:
            return
        for pod, value in ((old, None), (new, new)):
            if pod is not None and (member := _member(pod.metadata.namespace, pod.metadata.labels)).stack:
                _put(self._pods, member, key_of(pod), value)
                self._note_networks(member)

    def namespace_changed(self, old: Namespace | None, new: Namespace | None) -> None:
        if new is not None:
            self._confined[new.metadata.name] = is_confined(new.metadata)
            self._allowed_networks[new.metadata.name] = allowed_networks(new.metadata)
        elif old is not None:
            del self._confined[old.metadata.name]
            del self._allowed_networks[old.metadata.name]

    def policy_changed(self, old: NetworkPolicy | None, new: NetworkPolicy | None) -> None:
        if old is not None:
            _put(self._isolated, old.metadata.namespace, key_of(old), None)
        # The policy of a copy is named `h9s-copy` or `h9s-copy-STACK`.
        if new is not None and f"{new.metadata.name}-".startswith(f"{backups.COPY_POLICY}-"):
            stack = new.spec.pod_selector.match_labels.get(stack_labels.STACK_LABEL, "")
            _put(self._isolated, new.metadata.namespace, key_of(new), stack)

    def knows(self, name: str) -> bool:
        """Return whether a stack's service has this name."""
        return any(map(_is_of_stack, self._by_name.get(name, {}).values()))

    def rehearsal_of(self, client: str) -> str | None:
        """Return the namespace of the rehearsal whose pod has this address, or None if the client is no such
        pod. Return "" if it may be one whose address is not in the API yet."""
        if not self._rehearsed:
            return None
        for pod in self._rehearsed.values():
            if client and pod.address == client:
                return pod.namespace
        askers = self._askers(client, "") if client else []
        return "" if any(is_rehearsal(pod.namespace) and not pod.address for pod in askers) else None

    def find(self, name: str, client: str, namespace: str = "", *, dotted_aliases: bool = False) -> list[str]:
        """Return what NAME, `tasks.NAME` or NAME.NETWORK means for the pod with the address `client`.

        The results are names such as `web.shop`. `namespace` is the one that the pod must be in, or "" for
        any. A NAME that has a dot itself counts only with `dotted_aliases`.
        """
        for prefix, plain, network in _readings(name):
            if self.knows(plain) and (dotted_aliases or "." not in plain):
                found = (self._meant(plain, network, pod) for pod in self._askers(client, namespace))
                # If the client may be one of several pods, they must agree on the answer, so that no pod
                # learns a name that is meant only for another. Within one namespace, pods that get no
                # answer do not count.
                answers = set(filter(None, found) if namespace else found)
                if len(answers) == 1 and all(answers):
                    return [f"{prefix}{service}.{space}" for space, service in sorted(answers.pop())]
        return []

    def find_own_alias(self, name: str, client: str) -> list[str]:
        """Return what `find` does, but only if the name is an alias with a dot in the pod's own namespace."""
        if "." not in name or not self.knows(name):
            return []
        namespaces = {pod.namespace for pod in self._askers(client, "")}
        found = self.find(name, client, dotted_aliases=True)
        return found if {each.rpartition(".")[2] for each in found} == namespaces else []

    def _askers(self, client: str, namespace: str) -> list[PodInfo]:
        """Return the pods that may have sent a query from this address.

        A new pod may ask before its address is in the API, and without a quorum the address does not get
        there at all. So an unknown address in the pod range stands for all pods that may have it.
        """
        pods = [pod for pod in self._local.values() if namespace in ("", pod.namespace)]
        if any(pod.address == client for pod in self._local.values()):
            return [pod for pod in pods if pod.address == client]
        if not self.pod_range or ipaddress.ip_address(client) not in ipaddress.ip_network(self.pod_range):
            return []
        return [pod for pod in pods if not pod.address] or pods

    def _meant(self, name: str, network: str, pod: PodInfo) -> frozenset[Key]:
        """Return the Services that a name stands for when this pod asks. `network` is "" for any of its
        networks.
        """
        labels = effective_labels(pod.labels, self._allowed_networks.get(pod.namespace))
        joined = [each for each in _networks(pod.namespace, labels) if network in ("", each.name)]
        if not joined:
            return frozenset()
        named = self._by_name[name].values()
        near = [each for each in named if _is_of_stack(each) and self._is_on(each, joined)]
        # In the asker's own namespace, a Service has to be on the network only if the query names one.
        candidates = near if network else named
        if own := [each for each in candidates if each.metadata.namespace == pod.namespace]:
            return frozenset(map(key_of, own))
        asker = _member(pod.namespace, pod.labels)
        others = [each for each in near if self._is_offered(_selected(each), asker)]
        stacks = {(member.namespace, member.stack) for member in map(_selected, others)}
        return frozenset(map(key_of, others)) if len(stacks) == 1 else frozenset()

    def _is_on(self, service: Service, networks: list[_Network]) -> bool:
        """Return whether the Service is on one of these networks."""
        member = _selected(service)
        found = self._latest.get(member, set()).union(
            *(_networks(member.namespace, each.metadata.labels) for each in self._services[member].values())
        )
        for one in found:
            for other in networks:
                # A shared network has no namespace, and matches a network of its name in any namespace.
                is_shared = not one.namespace or not other.namespace
                if one.name == other.name and (is_shared or one.namespace == other.namespace):
                    return True
        return False

    def _is_offered(self, member: _Member, asker: _Member) -> bool:
        """Return whether an asker in another namespace may resolve the service's names.

        Services of confined namespaces and of restored copies are hidden. A copy does not see its original
        either. A rehearsal neither sees others nor is seen.
        """
        if is_rehearsal(member.namespace) or is_rehearsal(asker.namespace):
            return False
        is_original = member.stack == asker.stack and self._is_copy(asker)
        # A namespace that is not known counts as confined.
        return not (self._confined.get(member.namespace, True) or self._is_copy(member) or is_original)

    def _is_copy(self, member: _Member) -> bool:
        """Return whether the service belongs to a copy that was restored from a backup.

        Copies that an earlier version of h9s has restored lack the annotation, and are known only by their
        policy.
        """
        isolated = self._isolated.get(member.namespace, {}).values()
        return not {"", member.stack}.isdisjoint(isolated) or any(
            backups.COPY_OF in each.metadata.annotations for each in self._services.get(member, {}).values()
        )

    def _note_networks(self, member: _Member) -> None:
        """Update the member's entry in `_latest`. It outlasts the pods for as long as the member has a
        Service."""
        if pods := self._pods.get(member):
            labels = (pod.metadata.labels for pod in pods.values())
            self._latest[member] = {
                network for each in labels for network in _networks(member.namespace, each)
            }
        elif member not in self._services:
            self._latest.pop(member, None)


def _put(index: dict[K, dict[Key, V]], under: K, key: Key, value: V | None) -> None:
    """Set an entry of an index. None removes it."""
    entries = index.setdefault(under, {})
    if value is None:
        entries.pop(key, None)
    else:
        entries[key] = value
    if not entries:
        del index[under]


def _member(namespace: str, labels: Mapping[str, str]) -> _Member:
    return _Member(
        namespace, labels.get(stack_labels.STACK_LABEL, ""), labels.get(stack_labels.SERVICE_LABEL, "")
    )


def _selected(service: Service) -> _Member:
    return _member(service.metadata.namespace, service.spec.selector)


def _is_of_stack(service: Service) -> bool:
    return stack_labels.has_all_ports(service) and bool(_selected(service).stack)


def _names(service: Service) -> set[str]:
    names = [service.metadata.name, *stack_labels.aliases(service)]
    if _is_of_stack(service):
        # What Compose calls the first container, now and in its version 1.
        _, stack, name = _member("", service.metadata.labels)
        names += f"{stack}-{name}-1", f"{stack}_{name}_1"
    return {name.lower() for name in names} - {"localhost"}


def _readings(name: str) -> Iterator[tuple[str, str, str]]:
    """Yield the ways to read a name: a prefix, a service's name, and a network."""
    yield "", name, ""
    first, dot, rest = name.partition(".")
    if first == "tasks":
        yield "tasks.", rest, ""
    if dot:
        yield "", first, object_name(rest)


def _networks(namespace: str, labels: Mapping[str, str]) -> Iterator[_Network]:
    for label in labels:
        name = label.partition("/")[2]
        if label.startswith(SHARED_NETWORK):
            yield _Network(name)
        elif label.startswith(OWN_NETWORK):
            yield _Network(object_name(f"{labels.get(stack_labels.STACK_LABEL, '')}_{name}"), namespace)
