"""The facts that keep pods out of a Service, in the API's own terms: evidence for a cause."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from h9s._pb import core_pb2, probes_pb2, services_pb2
from h9s.api import conditions
from h9s.api.details import CHECK_NAMES, Check, Details
from h9s.api.workloads import pods
from h9s.presentation.columns.column import UNKNOWN
from h9s.presentation.columns.events import event_order
from h9s.syntax import int_or_string


def no_match_hint(
    service: services_pb2.Service,
    namespace_pods: Sequence[core_pb2.Pod],
    other_namespaces: Sequence[str] = (),
) -> str:
    """Explain why a Service's selector matches no pod, usually by the labels of the most similar pods.

    `namespace_pods` are the pods of the Service's namespace. `other_namespaces` are the namespaces in which
    the selector does match pods.
    """
    wanted = dict(service.spec.selector)
    if other_namespaces:
        return f"matching pods exist in another namespace: {', '.join(other_namespaces)}"
    if not namespace_pods:
        return f"there are no pods in namespace {service.metadata.namespace}"
    # Count the pods by how they differ from the selector: the wanted keys that do not match, with the pod's
    # values.
    lacking: Counter[tuple[tuple[str, str], ...]] = Counter()
    for pod in namespace_pods:
        labels = pod.metadata.labels
        lacking[
            tuple((key, labels.get(key) or "") for key, value in wanted.items() if labels.get(key) != value)
        ] += 1

    # This is imported here, because most commands end sooner without it.
    import difflib

    def nearness(entry: tuple[tuple[str, str], ...]) -> tuple[int, float, int]:
        """Return the sort key: the fewest wrong labels first, then the most similar values, then the most
        pods."""
        likeness = sum(difflib.SequenceMatcher(None, wanted[key], value).ratio() for key, value in entry)
        return len(entry), -likeness, -lacking[entry]

    nearest = min(lacking, key=nearness)
    count = f"{lacking[nearest]} pod{'s' if lacking[nearest] > 1 else ''}"
    if len(nearest) == len(wanted) and not any(value for _, value in nearest):
        return f"no pod has {_keys(wanted)}{_other_keys(wanted, namespace_pods)}"
    said = [
        f"{key}={value} instead of {key}={wanted[key]}" if value else f"no {key}={wanted[key]}"
        for key, value in nearest
    ]
    return f"closest match: {count} with {' and '.join(said)}"


def _keys(wanted: Mapping[str, str]) -> str:
    return " or ".join(f"a label {key}" for key in sorted(wanted))


def _other_keys(wanted: Mapping[str, str], namespace_pods: Iterable[core_pb2.Pod]) -> str:
    """Return the end of a message that lists the pods' labels with a wanted value under another key, such as
    `name=web` for the selector `app=web`. Return "" if there are none."""
    values: defaultdict[str, set[str]] = defaultdict(set)
    for pod in namespace_pods:
        for key, value in pod.metadata.labels.items():
            values[value].add(key)
    found = [f"{key}={value}" for value in sorted(wanted.values()) for key in sorted(values[value])]
    return f"; there are pods with {', '.join(found)}" if found else ""


def why_not_ready(pod: core_pb2.Pod, events: Sequence[core_pb2.Event] = ()) -> str:
    """Return why a pod is not ready, the most important reason first, or "" for a ready pod. `events` are
    those of this pod."""
    if pod.metadata.HasField("deletion_timestamp"):
        return "terminating"
    if pods.is_terminal(pod):
        return _joined(f"has terminated ({pod.status.phase})", pod.status.reason, pod.status.message)
    if not pod.spec.node_name:
        scheduled = conditions.get(pod.status.conditions, "PodScheduled")
        return _joined("is waiting for a node", scheduled.message if scheduled is not None else "")
    if pods.is_ready(pod):
        return ""
    reasons = [*_containers(pod, events), *_gates(pod)]
    if not reasons:
        ready = conditions.get(pod.status.conditions, "Ready")
        if ready is not None:
            reasons.append(_joined(f"Ready is {ready.status}", ready.reason, ready.message))
    return "; ".join(reasons) or "its node has not reported its status yet"


def _containers(pod: core_pb2.Pod, events: Sequence[core_pb2.Event]) -> Iterable[str]:
    initializing = _blocking_init_container(pod)
    if initializing is not None:
        yield _container(initializing, None, events)
        return
    specs = {container.name: container for container in pod.spec.containers}
    for status in pod.status.container_statuses:
        if not status.ready:
            yield _container(status, specs.get(status.name), events)


def _blocking_init_container(pod: core_pb2.Pod) -> core_pb2.ContainerStatus | None:
    """Return the first init container that the others wait for."""
    sidecars = pods.sidecar_names(pod)
    for status in pod.status.init_container_statuses:
        ended = status.state.HasField("terminated") and not status.state.terminated.exit_code
        if not ended and not (status.name in sidecars and status.started):
            return status
    return None


def _container(
    status: core_pb2.ContainerStatus, spec: core_pb2.Container | None, events: Sequence[core_pb2.Event]
) -> str:
    """Return why a container is not ready. `spec` is None for an init container."""
    state = status.state
    subject = f"container {status.name}"
    if state.HasField("terminated"):
        return _joined(f"{subject} exited with code {state.terminated.exit_code}", state.terminated.reason)
    if not state.HasField("running"):
        return _joined(f"{subject} waits", state.waiting.reason, state.waiting.message)
    if spec is None:
        return f"init {subject} is still running"
    if spec.HasField("startup_probe") and not status.started:
        probe, check = spec.startup_probe, Check.STARTUP
    elif spec.HasField("readiness_probe"):
        probe, check = spec.readiness_probe, Check.READINESS
    else:
        return f"{subject} is not ready yet"
    said = last_failure(events, status.name, check)
    return _joined(f"{subject}: its {CHECK_NAMES[check]} has not succeeded ({action_text(probe)})", said)


def _gates(pod: core_pb2.Pod) -> Iterable[str]:
    for gate in pod.spec.readiness_gates:
        found = conditions.get(pod.status.conditions, gate.condition_type)
        if found is None:
            yield f"readiness gate {gate.condition_type} is not set"
        elif found.status != "True":
            gate_is = f"readiness gate {gate.condition_type} is {found.status}"
            yield _joined(gate_is, found.reason, found.message)


def last_failure(events: Sequence[core_pb2.Event], container: str, check: str) -> str:
    """Return the message of the last failure of a container's check, or "". An event that h9s 0.4.0 wrote
    names its check only in its message, which is then returned whole."""
    for event in sorted(events, key=event_order, reverse=True):
        details = Details.of_event(event)
        if event.type == "Warning" and (details.container, details.check) == (container, check):
            return details.text
        if event.reason == "Unhealthy" and not details.check:
            return event.message
    return ""


def _joined(*parts: str) -> str:
    """Join the parts that are not empty, as in `first: second: third`."""
    return ": ".join(" ".join(part.split()) for part in parts if part.strip())


def action_text(action: probes_pb2.Probe | probes_pb2.LifecycleHandler) -> str:
    """Return the action of a probe or hook; `<unknown>` if it has none."""
    if action.HasField("exec"):
        return f"exec [{' '.join(action.exec.command)}]"
    if action.HasField("http_get"):
        get = action.http_get
        scheme = (get.scheme or "HTTP").lower()
        return f"http-get {scheme}://{get.host}:{int_or_string.text(get.port)}/{get.path.removeprefix('/')}"
    if action.HasField("tcp_socket"):
        return f"tcp-socket {action.tcp_socket.host}:{int_or_string.text(action.tcp_socket.port)}"
    if isinstance(action, probes_pb2.LifecycleHandler):
        return f"sleep {action.sleep.seconds}s" if action.HasField("sleep") else UNKNOWN
    if action.HasField("grpc"):
        return f"grpc <pod>:{action.grpc.port} {action.grpc.service}".rstrip()
    return UNKNOWN
