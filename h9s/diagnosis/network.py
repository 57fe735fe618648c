"""Judges Services, including the network policies of their pods, Ingresses, and certificates."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from h9s._pb.apps_pb2 import DaemonSet, ReplicaSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import (
    Ingress,
    IngressBackend,
    IngressClass,
    NetworkPolicy,
    NetworkPolicyPeer,
    NetworkPolicyPort,
)
from h9s._pb.services_pb2 import Endpoint, EndpointSlice, EndpointSlicePort, Service, ServicePort
from h9s.api.fields import FieldRequirement
from h9s.api.ingress import ingress_classes
from h9s.api.ingress.ingress_backends import NOT_FOLLOWED, backends_of, endpoint_port, find_port
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.labels import Selector
from h9s.api.network import services
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads import pods
from h9s.diagnosis.ingresses import ingress_problem, sends_requests_on
from h9s.diagnosis.pending import PATIENCE_SECONDS
from h9s.diagnosis.pods import trouble_of
from h9s.diagnosis.readiness import no_match_hint
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import STATELESS, Level, State, Verdict, command, is_deleted, listed, worst
from h9s.diagnosis.workloads import REPLICATED, Replicated, counts_of, of_workload, pods_of
from h9s.errors import InvalidError

TLS_TYPE = "kubernetes.io/tls"
_READY = Verdict("ok", "Ready")
_NO_ENDPOINTS = "No endpoints"
#: How the cause begins for a Service without endpoints.
_BECAUSE = "nothing responds, because"
#: A certificate is reported in this last fraction of its lifetime, which is after the usual time to renew it.
_LAST_PART = 1 / 5
#: A certificate is reported no earlier than this before it expires.
_LAST_SECONDS = 14 * 86_400


def of_service(service: Service, snapshot: Snapshot) -> Verdict:
    """Judge a Service by its endpoints, and then by the address of a LoadBalancer."""
    verdict, spec = _of_endpoints(service, snapshot), service.spec
    if verdict.level != "ok" or spec.type != "LoadBalancer" or service.status.load_balancer.ingress:
        return verdict
    step = f"start the controller of the class “{spec.load_balancer_class}”"
    if services.uses_builtin_load_balancer(spec):
        step = (
            "check that a node is ready, and that the pools in `howbectl get clusternetwork` have free "
            "addresses"
        )
    is_new = snapshot.is_recent(service.metadata.creation_timestamp, PATIENCE_SECONDS)
    return Verdict(
        "busy" if is_new else "warning", "No address", "no load balancer has assigned it an address", step
    )


def _of_endpoints(service: Service, snapshot: Snapshot) -> Verdict:
    """Judge a Service by its EndpointSlices, which the traffic follows. If they lack endpoints, the pods tell
    why."""
    namespace, name = service.metadata.namespace, service.metadata.name
    if service.spec.type == "ExternalName":
        return Verdict("ok", "External")
    # The DNS Service needs no endpoints, because each node's proxy answers for it.
    if (namespace, name) == ("kube-system", "kube-dns"):
        return Verdict("ok", "Built in")
    if not snapshot.sees(Query(EndpointSlice, namespace)):
        return Verdict("idle", "Unknown", "you are not allowed to see its endpoints")
    slices = snapshot.find(EndpointSlice, namespace, ("label", services.SERVICE_NAME_LABEL, name))
    serving = [piece for piece in slices if any(map(_is_ready, piece.endpoints))]
    if not serving:
        return _without_endpoints(service, snapshot)
    nodes = sorted({each.node_name for piece in serving for each in piece.endpoints if _is_ready(each)})
    if all(node and snapshot.is_down(node) for node in nodes):
        cause = f"its endpoints are only on nodes that are not ready: {listed(nodes)}"
        return Verdict("warning", State.NODE_LOST, cause, f"see `howbectl why node/{nodes[0]}`")
    ports = {port.name: port for piece in serving for port in piece.ports}
    for port in service.spec.ports:
        if (port_name := port.target_port.string_value) and port.name not in ports:
            step = f"give a container port that name, or fix targetPort: {command('edit', service)}"
            return Verdict("warning", "Port missing", f"its pods have no port named “{port_name}”", step)
    return _behind_policies(service, list(ports.values()), snapshot)


def _is_ready(endpoint: Endpoint) -> bool:
    """Return whether an endpoint is ready. One without the condition `ready` counts as ready."""
    return endpoint.conditions.ready or not endpoint.conditions.HasField("ready")


def _selected(service: Service, snapshot: Snapshot) -> list[Pod]:
    """Return the active pods that the Service selects. Only the pods with the rarest of its labels are
    compared with the whole selector."""
    namespace, labels = service.metadata.namespace, service.spec.selector
    selector = Selector.from_spec(labels)
    text = str(selector)
    by_label = (snapshot.find(Pod, namespace, ("label", *each), labels=text) for each in labels.items())
    fewest: list[Pod] = min(by_label, key=len, default=[])
    return [pod for pod in fewest if selector.matches(pod.metadata.labels) and pods.is_active(pod)]


def _without_endpoints(service: Service, snapshot: Snapshot) -> Verdict:
    """Return why a Service has no ready endpoint. The cause is sought first in its pods. If it selects none,
    it is sought in the workloads that would create them, and last in the selector."""
    namespace = service.metadata.namespace
    if not service.spec.selector:
        cause = "it has no selector, and no ready endpoint has been added"
        return Verdict("idle", _NO_ENDPOINTS, cause, "give it a selector or an EndpointSlice")
    if selected := _selected(service, snapshot):
        if trouble := trouble_of(selected, snapshot):
            return trouble._replace(label=_NO_ENDPOINTS, cause=f"{_BECAUSE} {trouble.cause}")
        return Verdict(
            "busy", "Starting", "" if any(map(pods.is_ready, selected)) else "none of its pods is ready yet"
        )
    if not snapshot.sees(Query(Pod, namespace)):
        return Verdict("warning", _NO_ENDPOINTS, f"{_BECAUSE} it has no ready endpoint")
    return (
        _of_stopped_service_or_job(service, snapshot)
        or _of_workload_without_pods(service, snapshot)
        or _of_unmatched_selector(service, snapshot)
    )


def _of_stopped_service_or_job(service: Service, snapshot: Snapshot) -> Verdict | None:
    """Return a verdict if the Service belongs to a stack's service that is stopped, has completed or is a
    Job. These have a Service too, and it is normal that it has no endpoints."""
    namespace = service.metadata.namespace
    members: list[Replicated | Job] = []
    if stack_labels.STACK_LABEL in service.spec.selector:
        members += (each for cls in REPLICATED for each in snapshot.find(cls, namespace))
        members += snapshot.find(Job, namespace)
    for each in members:
        if services.selects_pod(service, namespace, each.spec.template.metadata.labels):
            if is_stopped(each):
                return Verdict("idle", State.STOPPED, "the service behind it was stopped").through(each)
            if isinstance(each, Job):
                return Verdict("idle", _NO_ENDPOINTS, "the job behind it is not running").through(each)
            if 0 < counts_of(each).wanted <= len(stack_labels.ended_pods(each.status.conditions)):
                return Verdict("idle", _NO_ENDPOINTS, "the service behind it has completed").through(each)
    return None


def _of_workload_without_pods(service: Service, snapshot: Snapshot) -> Verdict | None:
    """Return why the largest workload whose template the Service selects has no pods, if there is one."""
    namespace = service.metadata.namespace
    # A Deployment's ReplicaSets are left out, because its old ones will never have pods again.
    owners = [
        each
        for cls in REPLICATED
        for each in snapshot.find(cls, namespace)
        if services.selects_pod(service, namespace, each.spec.template.metadata.labels)
        and not (isinstance(each, ReplicaSet) and controller_of(each))
    ]
    if workload := max(owners, key=lambda each: counts_of(each).wanted, default=None):
        title = f"the {type(workload).__name__} “{workload.metadata.name}”"
        if not isinstance(workload, DaemonSet) and not workload.spec.replicas:
            step = f"run {command('scale --replicas=1', workload)}"
            return Verdict("idle", _NO_ENDPOINTS, f"{title} is scaled to zero", step).through(workload)
        verdict = of_workload(workload, snapshot)
        if not verdict.is_unwell and any(map(is_deleted, pods_of(workload, snapshot))):
            return Verdict("busy", "Starting", "its pods are being replaced").through(workload)
        cause = f"{_BECAUSE} {title} has no pods"
        if verdict.is_unwell:
            cause += f": {verdict.cause}"
        return verdict.through(workload, level="warning", label=_NO_ENDPOINTS, cause=cause)
    return None


def _of_unmatched_selector(service: Service, snapshot: Snapshot) -> Verdict:
    """Return the warning that no pod has the labels which the Service selects."""
    namespace = service.metadata.namespace
    labels = [f"{key}={value}" for key, value in sorted(service.spec.selector.items())]
    noun = "labels" if len(labels) > 1 else "label"
    cause = f"{_BECAUSE} no pod has the {noun} {', '.join(labels)}"
    hint = no_match_hint(service, list(filter(pods.is_active, snapshot.find(Pod, namespace))))
    step = f"start pods with matching labels, or fix the selector: {command('edit', service)}"
    return Verdict("warning", _NO_ENDPOINTS, cause, step, (hint,))


def _behind_policies(service: Service, ports: Sequence[EndpointSlicePort], snapshot: Snapshot) -> Verdict:
    """Judge a Service by the network policies of its pods. Only a port that no client may reach is reported.
    Whether the right clients may reach it is for the user to say, so the policies are given as evidence."""
    policies = _incoming_policies(service, snapshot)
    selected = _selected(service, snapshot) if policies else ()
    selecting: dict[str, NetworkPolicy] = {}
    # A Service that also forwards unlisted ports may be in use even if the listed ones are closed.
    closed = [] if stack_labels.has_all_ports(service) else ports
    # One pod is checked for each set of labels. A port stays in `closed` if it is closed on all of them.
    for pod in {tuple(sorted(pod.metadata.labels.items())): pod for pod in selected}.values():
        own = [each for selector, each in policies if selector.matches(pod.metadata.labels)]
        # No policy applies to this pod, so clients can reach the Service through it.
        if not own or pod.spec.host_network:
            return _READY
        selecting |= {each.metadata.name: each for each in own}
        rules = [rule for each in own for rule in each.spec.ingress]
        closed = [port for port in closed if not any(_rule_opens(rule.ports, port, pod) for rule in rules)]
    evidence = tuple(
        f"the NetworkPolicy “{name}” allows {_clients(each)}" for name, each in selecting.items()
    )
    if not (selecting and closed):
        return _READY._replace(evidence=evidence)
    first = next(iter(selecting.values()))
    port = f"port {closed[0].port}/{closed[0].protocol or 'TCP'}"
    cause = (
        f"the NetworkPolicy “{first.metadata.name}” selects its pods, and no rule allows traffic to {port}"
    )
    step = f"add an ingress rule for {port}: {command('edit', first)}"
    return Verdict("warning", "Blocked", cause, step, evidence).through(first)


def _incoming_policies(service: Service, snapshot: Snapshot) -> list[tuple[Selector, NetworkPolicy]]:
    """Return the policies for incoming connections in the Service's namespace, with their selectors."""
    return [
        (Selector.from_label_selector(each.spec.pod_selector), each)
        for each in snapshot.find(NetworkPolicy, service.metadata.namespace)
        if "Ingress" in (each.spec.policy_types or ["Ingress"])
    ]


def _rule_opens(allowed: Sequence[NetworkPolicyPort], port: EndpointSlicePort, pod: Pod) -> bool:
    """Return whether a rule with these ports opens the pod's port. A rule without ports opens all."""
    return not allowed or any(_opens(each, port, pod) for each in allowed)


def _opens(allowed: NetworkPolicyPort, port: EndpointSlicePort, pod: Pod) -> bool:
    if (allowed.protocol or "TCP") != (port.protocol or "TCP"):
        return False
    if name := allowed.port.string_value:
        declared = (each for container in pods.all_containers(pod) for each in container.ports)
        return any((each.name, each.container_port) == (name, port.port) for each in declared)
    first = allowed.port.int_value
    # A rule that names no port opens all ports of its protocol.
    return not first or first <= port.port <= (allowed.end_port or first)


def _peer_text(peer: NetworkPolicyPeer) -> str:
    if peer.ip_block.cidr:
        return peer.ip_block.cidr
    text = f"pods ({Selector.from_label_selector(peer.pod_selector) or 'all'})"
    if peer.HasField("namespace_selector"):
        text += f" of namespaces ({Selector.from_label_selector(peer.namespace_selector) or 'all'})"
    return text


def _port_text(port: NetworkPolicyPort) -> str:
    """Format a port of a rule, as in `80/TCP`, `8000-8080/TCP` or `any/UDP`."""
    first = port.port.string_value or port.port.int_value or "any"
    last = f"-{port.end_port}" if port.end_port else ""
    return f"{first}{last}/{port.protocol or 'TCP'}"


def _clients(policy: NetworkPolicy) -> str:
    found = []
    for rule in policy.spec.ingress:
        peers = [_peer_text(peer) for peer in getattr(rule, "from")]
        ports = [_port_text(each) for each in rule.ports]
        found.append(f"{listed(peers) or 'everybody'} to {listed(ports) or 'all ports'}")
    return "; ".join(found) or "nobody"


def of_ingress(ingress: Ingress, snapshot: Snapshot) -> Verdict:
    """Judge an Ingress by whether requests get through it, then by its backends, and then by its
    certificates."""
    namespace, spec = ingress.metadata.namespace, ingress.spec
    problem = ingress_problem(ingress, snapshot)
    if problem and problem.level == "error":
        return problem
    if not snapshot.sees(Query(Service, namespace)):
        return problem or Verdict("idle", "Unknown", "you are not allowed to see its Services")
    verdicts = [_of_backend(ingress, each, snapshot) for each in backends_of(ingress)]
    if problem:
        # `worst` takes the first among equals, so a warning about the Ingress goes before its backends.
        verdicts.insert(0 if problem.is_unwell else len(verdicts), problem)
    for name in filter(None, (each.secret_name for each in spec.tls)):
        named = str(FieldRequirement("metadata.name", True, name))
        if secret := snapshot.get(Secret, namespace, name, fields=named):
            expiry = of_secret(secret, snapshot)
            if expiry.is_unwell:
                verdicts.append(expiry.through(secret))
        elif snapshot.sees(Query(Secret, namespace, named)):
            step = (
                "run `howbectl create secret tls`; if ACME should issue the certificate, fix the problem "
                "shown in the events"
            )
            verdicts.append(Verdict("warning", "No certificate", f"the Secret “{name}” does not exist", step))
    return worst([each for each in verdicts if each.level != "ok"] or verdicts or [_READY])


def _of_backend(ingress: Ingress, backend: IngressBackend, snapshot: Snapshot) -> Verdict:
    step, wanted = f"fix the backend: {command('edit', ingress)}", backend.service.port
    if not backend.HasField("service"):
        return Verdict("error", "Bad backend", "one of its backends is not a Service", step)
    title = f"the Service “{backend.service.name}”"
    if not (service := snapshot.get(Service, ingress.metadata.namespace, backend.service.name)):
        return Verdict("error", "No Service", f"{title} does not exist", f"create it, or {step}")
    port = find_port(service, wanted)
    if service.spec.type == "ExternalName":
        cause = f"{title} {NOT_FOLLOWED}"
        if not snapshot.sees(Query(IngressClass), Query(Node)):
            return Verdict(
                "idle", "Unknown", f"{cause}; you are not allowed to see which controller serves it"
            )
        if ingress_classes.is_ours(ingress, snapshot.find(IngressClass), snapshot.find(Node)):
            return Verdict("error", "Bad backend", cause, step).through(service)
    elif stack_labels.has_all_ports(service) and (port is None or _is_placeholder(port)):
        cause = f"{title} forwards all ports, but {wanted.name or wanted.number} names no port of its program"
        step = f"use the number of the port at which the program listens: {command('edit', ingress)}"
        return Verdict("error", "Port missing", cause, step).through(service)
    elif port is None:
        ports = [
            f"{(wanted.name and each.name) or each.port}/{each.protocol or 'TCP'}"
            for each in service.spec.ports
        ]
        cause = f"{title} has no TCP port {wanted.name or wanted.number}"
        evidence = (f"its ports: {listed(ports, 10) or 'none'}",)
        return Verdict("error", "Port missing", cause, step, evidence).through(service)
    verdict = _of_endpoints(service, snapshot)
    if verdict.level != "ok":
        return verdict.through(service, cause=verdict.cause and f"at {title}, {verdict.cause}")
    if port is not None:
        if dropped := _dropped_requests(ingress, service, port, snapshot):
            return dropped.through(service, evidence=verdict.evidence)
        if port not in service.spec.ports:
            remark = (
                f"{title} forwards port {port.port} without listing it: if requests get 503, check that the "
                "program listens at that port, on 0.0.0.0"
            )
            return _READY._replace(evidence=(*verdict.evidence, remark))
    return _READY._replace(evidence=verdict.evidence)


def _is_placeholder(port: ServicePort) -> bool:
    return (port.name, port.port) == stack_labels.PLACEHOLDER_PORT


def _dropped_requests(
    ingress: Ingress, service: Service, port: ServicePort, snapshot: Snapshot
) -> Verdict | None:
    """Return a verdict if network policies drop the requests of howbe-ingress to a pod of the Service.

    These requests come from a machine's address, which no selector matches. Only the pod's own machine is
    always admitted.
    """
    closed = _closed_to_machines(service, port, snapshot)
    if not closed or not sends_requests_on(ingress):
        return None
    if snapshot.sees(Query(IngressClass), Query(Node)):
        closed = _away_from_a_controller(closed, ingress, snapshot)
        level: Level = "warning"
    elif ingress_classes.class_of(ingress) in ("", ingress_classes.DEFAULT_CLASS):
        # The user may not see whether there is another machine.
        level = "idle"
    else:
        return None
    if not closed:
        return None
    _, number, policy = closed[0]
    cause = (
        f"the NetworkPolicy “{policy.metadata.name}” does not open port {number} to other machines, so "
        "requests fail if they arrive at a machine that does not run the pod"
    )
    step = _how_to_open(number, policy, ingress)
    return Verdict(level, "Blocked" if level == "warning" else State.UNKNOWN, cause, step).through(policy)


def _how_to_open(port: int, policy: NetworkPolicy, ingress: Ingress) -> str:
    if stack_labels.STACK_LABEL not in policy.metadata.labels:
        return (
            f"add an ingress rule for port {port} without `from`, or with an ipBlock for the machines: "
            f"{command('edit', policy)}"
        )
    # The next deploy would undo a change to the stack's own policy.
    step = f"create another NetworkPolicy that allows port {port} from everywhere"
    # The key has no counterpart of annotations, which may ask for a password.
    if any(key.startswith(NGINX_PREFIX) for key in ingress.metadata.annotations):
        return step
    host = next((each.host for each in ingress.spec.rules if each.host and "*" not in each.host), "HOST")
    return (
        f"replace this Ingress with `x-h9s-host: {host}:{port}` on the service in the Compose file, which "
        f"opens the port; or {step}"
    )


class _ClosedPort(NamedTuple):
    """A port of a pod that other machines cannot reach, and one of the policies that select the pod."""

    pod: Pod
    number: int
    policy: NetworkPolicy


def _closed_to_machines(service: Service, port: ServicePort, snapshot: Snapshot) -> list[_ClosedPort]:
    """Return the pods at which this port of the Service is closed to other machines.

    Any ipBlock counts as open, because the machines' addresses depend on the network's transport.
    """
    policies = _incoming_policies(service, snapshot)
    if not policies:
        return []
    namespace, name = service.metadata.namespace, service.metadata.name
    slices = snapshot.find(EndpointSlice, namespace, ("label", services.SERVICE_NAME_LABEL, name))
    numbers = {endpoint_port(service, port, each) for each in slices} - {0}
    closed = []
    for pod in _selected(service, snapshot):
        own = [each for selector, each in policies if selector.matches(pod.metadata.labels)]
        if not own or pod.spec.host_network or not pod.spec.node_name:
            continue
        # A named target port may have another number in each pod, so one open number is enough.
        if numbers and not any(_is_open_to_machines(pod, number, own) for number in numbers):
            closed.append(_ClosedPort(pod, min(numbers), own[0]))
    return closed


def _is_open_to_machines(pod: Pod, number: int, policies: Sequence[NetworkPolicy]) -> bool:
    port = EndpointSlicePort(port=number)
    for policy in policies:
        for rule in policy.spec.ingress:
            if _admits_machines(getattr(rule, "from")) and _rule_opens(rule.ports, port, pod):
                return True
    return False


def _admits_machines(peers: Sequence[NetworkPolicyPeer]) -> bool:
    return not peers or any(peer.ip_block.cidr for peer in peers)


def _away_from_a_controller(
    closed: list[_ClosedPort], ingress: Ingress, snapshot: Snapshot
) -> list[_ClosedPort]:
    """Return those of the ports to which howbe-ingress sends the Ingress's requests from another machine."""
    classes, nodes = snapshot.find(IngressClass), snapshot.find(Node)
    machines = {each.metadata.name: _machine_of(each) for each in nodes}
    serving = {
        machines[each.metadata.name]
        for each in nodes
        if ingress_classes.serves(each) and ingress_classes.is_ours(ingress, classes, [each])
    }
    return [each for each in closed if serving - {machines.get(each.pod.spec.node_name)}]


def _machine_of(node: Node) -> str:
    """Return what tells the node's machine from others. Nodes that share a machine have the same address."""
    addresses = (each.address for each in node.status.addresses if each.type == "InternalIP")
    return next(addresses, node.metadata.name)


def of_secret(secret: Secret, snapshot: Snapshot) -> Verdict:
    """Judge a Secret by whether its certificate expires soon. A Secret without a certificate has no state."""
    if secret.type != TLS_TYPE:
        return STATELESS
    # This is imported here, because commands start faster without cryptography.
    from h9s.monitoring.certificates import CertificateInfo, date_of

    try:
        info = CertificateInfo.of(secret.data.get("tls.crt", b""))
    except InvalidError:
        return STATELESS
    notice = min(_LAST_PART * (info.not_after - info.not_before), _LAST_SECONDS)
    if snapshot.is_before(info.not_after - notice):
        return STATELESS
    is_valid = snapshot.is_before(info.not_after)
    cause = f"its certificate {'expires' if is_valid else 'expired'} on {date_of(info.not_after)}"
    step = (
        "put a new certificate into the Secret; if ACME should renew it, fix the problem shown in the "
        "Ingress's events"
    )
    return Verdict("warning" if is_valid else "error", "Old certificate", cause, step)
