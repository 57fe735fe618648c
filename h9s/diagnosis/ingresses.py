"""Why requests do not get through an Ingress, whatever the state of its backends."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from ipaddress import IPv4Network, collapse_addresses
from typing import TYPE_CHECKING

from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineReport
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Namespace, Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.networking_pb2 import Ingress, IngressClass
from h9s._pb.services_pb2 import Service
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY
from h9s.api.fields import FieldRequirement
from h9s.api.ingress import ingress_classes
from h9s.api.ingress.ingress_backends import service_keys_of
from h9s.api.ingress.ingress_ports import has_given_up_ports
from h9s.api.ingress.ingress_secrets import CLOSED_BECAUSE
from h9s.api.network.cluster_network import DEFAULT_DOMAIN
from h9s.api.objects import key_of
from h9s.api.stacks.held_routes import HELD_FOR
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Level, State, Verdict, command, condition, listed, worst

if TYPE_CHECKING:
    from h9s.api.ingress.routing.annotations import BackendOptions, BasicAuth

PARTLY_SERVED = "Partly served"
START_CONTROLLER = "start one with the --ingress option of `h9s up`, `h9s server` or `h9s agent`"


def ingress_problem(ingress: Ingress, snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on an Ingress that nobody serves, or that is closed to all clients.

    An address in its status does not prove that it is served, since the address stays there when the last
    controller has gone.
    """
    if snapshot.sees(Query(IngressClass), Query(Node)):
        classes = snapshot.find(IngressClass)
        nodes = snapshot.find(Node)
        errors = ingress_classes.why_unserved(ingress, classes, ingress_classes.announced_classes(nodes))
        if (error := next(iter(errors), None)) is not None:
            step = f"change {error.path}: {command('edit', ingress)}"
            return Verdict("error", "Not served", error.message, step)
        if not (is_ours := ingress_classes.is_ours(ingress, classes, nodes)):
            return None
        problems = [*_without_controller(ingress, snapshot), *_closed(ingress, snapshot)]
    else:
        # The user may not see the classes or nodes, so guess from the name whether howbe-ingress is meant.
        is_ours = ingress_classes.class_of(ingress) in ("", ingress_classes.DEFAULT_CLASS)
        problems = list(_closed(ingress, snapshot)) if is_ours else []
        if not ingress.status.load_balancer.ingress:
            cause = "it has no address, and you are not allowed to see whether a controller serves it"
            problems.append(Verdict("idle", State.UNKNOWN, cause))
    addresses = [each.ip for each in ingress.status.load_balancer.ingress if each.ip]
    if is_ours and addresses and snapshot.may_read(Query(ClusterSettings)):
        servers = [each for stored in snapshot.find(ClusterSettings) for each in stored.status.servers]
        problems += filter(None, (of_virtual_address(each, servers) for each in addresses))
    return worst(problems) if problems else None


def of_virtual_address(address: str, servers: Iterable[MachineReport]) -> Verdict | None:
    """Return a warning if this address of an Ingress is the virtual address of a server that runs no ingress
    controller. The result depends only on the servers' settings, so restarts and moves of the address do not
    change it."""
    without_ingress = [
        it for it in servers if it.shared.vip == address and not (it.worker and it.shared.ingress)
    ]
    if not without_ingress:
        return None
    names = ", ".join(each.name for each in without_ingress)
    options = "--ingress" if all(each.worker for each in without_ingress) else "--worker --ingress"
    return Verdict(
        "warning",
        PARTLY_SERVED,
        f"Ingresses do not respond at {address} while it is held by a server that does not run the ingress "
        f"controller: {names}",
        f"run `h9s server --install {options}` there, and then `systemctl restart h9s`;"
        " or remove `vip` from /etc/h9s/config.yaml there",
    )


def lacks_controller(
    ingress: Ingress, classes: Sequence[IngressClass], nodes: Sequence[Node], *, has_address: bool
) -> bool:
    """Return whether the Ingress needs howbe-ingress, and none that serves its class is known to work."""
    # Other controllers may take an Ingress without a class too, and then write their address.
    has_rival = any(each.spec.controller != ingress_classes.CONTROLLER for each in classes)
    if has_rival and has_address and not ingress_classes.class_of(ingress):
        return False
    # `is_ours(nodes)` says whether the Ingress is meant for howbe-ingress, given the classes of these nodes.
    is_ours = partial(ingress_classes.is_ours, ingress, classes)
    return not any(is_ours([each]) for each in filter(ingress_classes.serves, nodes)) and is_ours(nodes)


def _without_controller(ingress: Ingress, snapshot: Snapshot) -> Iterator[Verdict]:
    """Yield a warning if the Ingress needs howbe-ingress, and none is known to work."""
    classes = snapshot.find(IngressClass)
    nodes = snapshot.find(Node)
    if not lacks_controller(ingress, classes, nodes, has_address=bool(ingress.status.load_balancer.ingress)):
        return
    label, cause, step = "Not served", "no ingress controller is running", START_CONTROLLER
    nodes = [each for each in nodes if condition(each, INGRESS_CONTROLLER_READY)]
    nodes = [each for each in nodes if ingress_classes.is_ours(ingress, classes, [each])]
    for node in filter(has_given_up_ports, nodes):
        if (found := condition(node, INGRESS_CONTROLLER_READY)) and found.status == "False":
            cause, step = f"on {node.metadata.name}, {found.message}", ""
    if names := [each.metadata.name for each in nodes if not has_given_up_ports(each)]:
        # HAProxy outlives its controller, and a machine that is cut off from the servers may still serve.
        label = "No controller"
        cause = (
            f"no ingress controller is known to be working; one last ran on {listed(names)}, where HAProxy "
            "may still serve outdated routes and endpoints"
        )
        step = f"run `h9s doctor` on {names[0]}, or {step}"
    addresses = listed([each.ip or each.hostname for each in ingress.status.load_balancer.ingress])
    evidence = (f"its status still has the address {addresses}",) if addresses else ()
    yield Verdict("warning", label, cause, step, evidence)


def _closed(ingress: Ingress, snapshot: Snapshot) -> Iterator[Verdict]:
    """Yield a verdict for each reason why the Ingress turns away all clients, or lacks some of its routes."""
    # This is imported here, because most commands end sooner without it.
    from h9s.api.ingress.routing.annotations import annotations_of

    services = filter(None, (snapshot.get(Service, *key) for key in service_keys_of(ingress)))
    annotations = annotations_of(ingress, services)
    # A stack's Ingress was made from the labels of a Traefik router.
    is_router = STACK_LABEL in ingress.metadata.labels
    step = f"fix it: {command('edit', ingress)}"
    if is_router:
        step = (
            "fix the router's labels in the Compose file, and deploy the stack again. For a middleware that "
            "protects nothing, or to let your own Traefik serve it, see `--harmless-middlewares` and "
            "`--docker-socket` in `howbectl stack deploy --help`"
        )
    if annotations.backend.is_closed:
        yield Verdict("error", "Closed", annotations.closed_because, annotations.way_out or step)
    if is_router and HELD_FOR in ingress.metadata.annotations:
        yield _held(ingress)
    elif _denies_everybody(annotations.backend):
        why = ingress.metadata.annotations.get(CLOSED_BECAUSE) or "denylist-source-range covers all clients"
        # People close a path such as /metrics on purpose. A path of only "/" and "*" is the whole site.
        paths = [each.path for rule in ingress.spec.rules for each in rule.http.paths]
        is_meant = not is_router and paths and all(each.strip("/*") for each in paths)
        level: Level = "idle" if is_meant else "warning"
        requests = "requests" if "::/0" in annotations.backend.denied else "requests over IPv4"
        yield Verdict(
            level, "Closed", f"all its {requests} get status 403, because {why}", "" if is_meant else step
        )
    if annotations.backend.auth:
        yield from _without_users(ingress, annotations.backend.auth, snapshot)
    for message in _lost_routes(ingress, snapshot, signs_in=annotations.backend.external_auth is not None):
        yield Verdict("warning", "Not routed", message, step)


def _held(ingress: Ingress) -> Verdict:
    """Return the verdict on a stack's Ingress that h9s has closed, because it lacks a protection."""
    metadata = ingress.metadata
    protections = metadata.annotations[HELD_FOR]
    return Verdict(
        "error",
        "Closed",
        "all its requests get status 403, because it lacks the protection of Traefik's entry point "
        f"{protections}",
        f"run `howbectl stack redeploy {metadata.labels[STACK_LABEL]} -n {metadata.namespace}`, or `howbectl "
        "stack deploy` if the stack has no stored files yet. If the protection is not meant for it, deploy "
        f"with `--harmless-middlewares {protections}`",
    )


def sends_requests_on(ingress: Ingress) -> bool:
    """Return whether any request can get to the pods: the Ingress is not closed, and does not redirect."""
    from h9s.api.ingress.routing.annotations import annotations_of

    options = annotations_of(ingress, ()).backend
    return not (options.is_closed or options.redirect or _denies_everybody(options))


def _denies_everybody(options: BackendOptions) -> bool:
    """Return whether the denied address ranges cover all allowed ones. Without allowed ranges, only IPv4 is
    considered. Allowed IPv6 ranges count as covered only if `::/0` is denied."""

    def merged(ranges: Iterable[str]) -> list[IPv4Network]:
        return list(collapse_addresses(IPv4Network(each) for each in ranges if ":" not in each))

    allowed = options.allowed or ("0.0.0.0/0",)
    denied = options.denied
    if not denied or ("::/0" not in denied and any(":" in each for each in allowed)):
        return False
    # The allowed ranges are covered if they add nothing to the denied ones.
    return merged(denied) == merged((*allowed, *denied))


def _without_users(ingress: Ingress, auth: BasicAuth, snapshot: Snapshot) -> Iterator[Verdict]:
    """Yield an error if the Secret with the passwords for basic authentication is missing or lacks its
    key."""
    namespace, named = ingress.metadata.namespace, str(FieldRequirement("metadata.name", True, auth.secret))
    cause = f"nobody can sign in, because the Secret “{auth.secret}”"
    secret = snapshot.get(Secret, namespace, auth.secret, fields=named)
    if secret is None and snapshot.sees(Query(Secret, namespace, named)):
        yield Verdict("error", "Closed", f"{cause} does not exist", "create it, or fix auth-secret")
    # A Secret of which only the metadata was read has no type.
    elif secret is not None and secret.type and not auth.is_map and "auth" not in secret.data:
        yield Verdict("error", "Closed", f"{cause} has no key 'auth'", "add an htpasswd file under that key")


def _lost_routes(ingress: Ingress, snapshot: Snapshot, *, signs_in: bool) -> list[str]:
    """Return the problems that keep routes of the Ingress from being served. They are found by running the
    controller's own rules on the Ingresses that share a host with this one. `signs_in` says that it uses an
    external sign-in service."""
    from h9s.api.ingress.routing.protections import UNAPPLIED
    from h9s.api.ingress.routing.rules import rules_of

    namespace = key_of(ingress)[0]
    class_name = ingress_classes.class_of(ingress)
    class_names = {class_name}
    classes = list[IngressClass]()
    sees_all = snapshot.may_read(Query(IngressClass), Query(Node), Query(Ingress), Query(Service))
    if sees_all:
        class_names = ingress_classes.announced_classes(snapshot.find(Node))
        classes = snapshot.find(IngressClass)
    rivals = {
        key_of(each): each
        for host in {rule.host for rule in ingress.spec.rules}
        for each in snapshot.find(Ingress, "" if sees_all else namespace, ("host", host))
    } | {key_of(ingress): ingress}
    keys = {key for each in rivals.values() for key in service_keys_of(each)}
    services = [service for key in keys if (service := snapshot.get(Service, *key))]
    reasons, namespaces, domain = {"BadPath", "DuplicatePath", "ClosedHost", UNAPPLIED}, None, DEFAULT_DOMAIN
    # A sign-in service may be in any namespace.
    if signs_in and snapshot.sees(Query(Service), Query(Namespace)):
        services = snapshot.find(Service)
        namespaces = snapshot.find(Namespace)
        reasons.add("BadAuthURL")
        if snapshot.may_read(Query(ClusterNetwork)):
            for network in snapshot.find(ClusterNetwork):
                domain = network.spec.cluster_domain or domain
    by_key = {key_of(each): each for each in services}
    rules = rules_of(
        rivals.values(), classes, by_key, names=class_names, namespaces=namespaces, domain=domain
    )
    return [
        each.message for each in rules.problems if each.ingress == key_of(ingress) and each.reason in reasons
    ]
