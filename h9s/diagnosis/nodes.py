"""Judges nodes."""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import Condition
from h9s.api.cluster import components, releases
from h9s.api.network.path_probe import POD_NETWORK_READY
from h9s.api.network.paths import PATHS_IMPAIRED
from h9s.api.volumes import pools
from h9s.diagnosis.hangs import of_hangs
from h9s.diagnosis.maintenance import planned_absence
from h9s.diagnosis.network_paths import of_impaired_paths, of_lost_paths
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import Verdict, condition
from h9s.diagnosis.volumes import of_waiting_volumes
from h9s.programs.hangs.standstill import Trouble
from h9s.syntax.durations import human_duration

_DOCTOR = "run `h9s doctor` on {}"
#: The faults of a ready node, by the type and status of its condition. Each has a label, a cause and a next
#: step. An empty cause stands for the condition's message, and an empty step means that none is known.
FAULTS = {
    (components.RUNTIME_READY, "False"): (
        "No Docker",
        "its container runtime is not responding, so no containers can start there",
        "start Docker on {}; if it is already running, check `journalctl -u docker` there",
    ),
    ("NetworkUnavailable", "True"): ("No network", "its pods have no network", ""),
    (components.MEMORY_PRESSURE, "True"): (
        "Low on memory",
        "it is low on memory",
        "limit or move the pods that use the most memory on {}: see `howbectl top pods -A`",
    ),
    (components.DISK_PRESSURE, "True"): (
        "Low on disk",
        "it is low on disk space",
        "free up disk space on {}",
    ),
    (components.PID_PRESSURE, "True"): (
        "Too many processes",
        "it is running too many processes",
        "stop the program that creates them on {}",
    ),
    (pools.CONDITION, "True"): (
        "Pool problem",
        "",
        "mount the pool's disk on {0}, or free up space on it: `h9s doctor` on {0} says more",
    ),
    (PATHS_IMPAIRED, "True"): ("Bad network", "", ""),
    (components.SERVICE_PROXY_READY, "False"): ("Proxy fails", "", ""),
    (components.INGRESS_CONTROLLER_READY, "False"): ("Ingress fails", "", ""),
}
#: `FAULTS`, and the conditions that may be another machine's fault or pass by themselves.
_PROBLEMS = FAULTS | {
    (components.SERVICE_PROXY_READY, "Unknown"): (
        "No proxy",
        "its howbe-proxy hangs or has stopped, so Services may be out of date there",
        "",
    ),
    (POD_NETWORK_READY, "False"): ("Pods cut off", "", ""),
}
#: The cause for a node that is not ready, by the reason of its condition Ready. {} stands for the duration.
_SILENCES = {
    components.NODE_SILENT: "no heartbeat from its howbelet for {}",
    components.HOWBELET_UNRESPONSIVE: (
        "its howbelet hangs or gets no CPU time: it has been silent for at least {}, although its machine "
        "still accepted connections"
    ),
    components.HOWBELET_STOPPED: "its howbelet has been down for {}, but its machine is up",
}


def of_node(node: Node, snapshot: Snapshot) -> Verdict:
    """Judge a node by its conditions, which are the evidence, and by the volumes that wait for it."""
    verdict = _of_conditions(node, snapshot)
    if not (volumes := of_waiting_volumes(node, snapshot)):
        return verdict
    cause = f"{verdict.cause}; {volumes.cause}"
    step = f"{verdict.next_step}; {volumes.next_step}"
    return verdict._replace(level="error", cause=cause, next_step=step)


def _of_conditions(node: Node, snapshot: Snapshot) -> Verdict:
    name, ready = node.metadata.name, condition(node, components.READY)
    doctor = _DOCTOR.format(name)
    if not ready:
        return Verdict("busy", "Joining", "it has not reported its status yet", f"wait, or {doctor}")
    evidence = (_fact(name, ready),)
    if ready.status != "True" and (planned := planned_absence(name, snapshot)):
        return planned._replace(evidence=evidence)
    if ready.reason == components.NODE_SHUTDOWN:
        return Verdict("warning", "Shut down", "its machine is shut down", f"start {name} again", evidence)
    if by_paths := of_lost_paths(node):
        return by_paths._replace(evidence=evidence)
    hung = of_hung_processes(node)
    if hung is not None and ready.status == "Unknown":
        # `is_final` means that the hang is over, so its advice would not help with the node's silence.
        step = doctor if hung.is_final else hung.next_step
        return Verdict("error", "Not ready", f"{_silence(ready, snapshot)}; {hung.cause}", step, evidence)
    if ready.status != "True":
        step = f"start the machine or fix its network, then {doctor}" if ready.status == "Unknown" else doctor
        if ready.reason == components.HOWBELET_UNRESPONSIVE:
            step = f"check the load on {name}, and restart its howbelet if h9s does not do that by itself"
        if ready.reason == components.HOWBELET_STOPPED:
            step = (
                f"start h9s on {name}; its pods keep running, and by default they are replaced after 5 "
                "minutes"
            )
        return Verdict("error", "Not ready", _silence(ready, snapshot), step, evidence)
    if ready.reason == components.HOWBELET_RESTARTING and hung is None:
        return Verdict("warning", "Howbelet down", ready.message, f"wait, or {doctor}", evidence)
    if too_old := of_version(node):
        return too_old
    if bad := bad_conditions(node):
        return of_condition(name, bad[0])._replace(evidence=tuple(_fact(name, each) for each in bad))
    if node.spec.unschedulable:
        return Verdict("idle", "Cordoned", "it does not accept new pods", f"run `howbectl uncordon {name}`")
    return Verdict("ok", "Ready")


def of_version(node: Node) -> Verdict | None:
    """Return the verdict on a node that is older than the previous release, or None for any other."""
    problem = releases.node_problem(node)
    if not problem:
        return None
    step = f"upgrade {node.metadata.name} to h9s {releases.PREVIOUS_VERSION}, and then to this version"
    return Verdict("warning", "Too old", f"it {problem}, so it gets no new pods", step)


def of_hung_processes(node: Node) -> Verdict | None:
    """Return the verdict on the processes that hang on a node, or that just did. It is None if there are
    none, or if the machine is gone and its last report is out of date."""
    hung = condition(node, components.PROCESS_HUNG, "True")
    ready = condition(node, components.READY)
    if hung is None or ready is None or ready.reason in (components.NODE_SILENT, components.NODE_SHUTDOWN):
        return None
    return of_condition(node.metadata.name, hung)


def bad_conditions(node: Node, *, has_ingress: bool = False) -> list[Condition]:
    """Return the conditions that need attention, the most telling first.

    `has_ingress` says that howbe-ingress is known to be wanted there. Otherwise the status Unknown of its
    condition is ignored, because the condition stays on a node where howbe-ingress no longer runs.
    """
    found = (
        each
        for each in filter(_is_bad, node.status.conditions)
        if has_ingress or (each.type, each.status) != (components.INGRESS_CONTROLLER_READY, "Unknown")
    )
    return sorted(found, key=_rank)


def _rank(found: Condition) -> int:
    """Return the sort key of a bad condition: its place in `_PROBLEMS`, with unknown ones after those."""
    keys = list(_PROBLEMS)
    if found.type == components.PROCESS_HUNG:
        # A hang explains other faults, such as a silent proxy. But one that is over must not hide them.
        # The reason HUNG means that the hang is over, because the process was restarted.
        return len(keys) + 1 if found.reason == Trouble.HUNG else -1
    key = (found.type, found.status)
    return keys.index(key) if key in keys else len(keys)


def _is_bad(found: Condition) -> bool:
    """Judge a condition by its name, so that new conditions and those of other programs need no rule.

    One whose type ends in Ready should be True. Any other, such as DiskPressure, should not.
    """
    if not found.type.endswith("Ready"):
        return found.status == "True"
    # Unknown is bad only for the conditions that the apiservers watch, where it means silence. For the
    # others it means that the node has not tried yet.
    return found.status == "False" or (found.status != "True" and found.type in components.LIVENESS)


def of_condition(node: str, found: Condition, *, otherwise: str = _DOCTOR) -> Verdict:
    """Return the verdict on a bad condition. `otherwise` is the next step if no repair is known, with {} for
    the node's name."""
    if found.type == components.PROCESS_HUNG:
        return of_hangs(node, trouble=found.reason, description=found.message)
    if found.type == PATHS_IMPAIRED:
        return of_impaired_paths(node, found)
    if found.type == components.MEMORY_PRESSURE and found.details.outside_pods:
        cause = "it is low on memory, most of which is used outside pods"
        step = f"{_DOCTOR.format(node)}, which names the largest processes, and stop or limit the culprit"
        return Verdict("warning", "Low on memory", cause, step)
    label, cause, step = _PROBLEMS.get((found.type, found.status), ("Unhealthy", "", ""))
    if found.details.is_easing:
        cause, step = found.message, "wait until {} accepts new pods again"
    return Verdict("warning", label, cause or found.message or found.type, (step or otherwise).format(node))


def _fact(node: str, found: Condition) -> str:
    return f"node {node}: {found.type} is {found.status}: {found.message or found.reason}"


def _silence(ready: Condition, snapshot: Snapshot) -> str:
    # A condition that an old release has stored has no time of the last heartbeat.
    heard = ready.last_heartbeat_time.seconds or ready.last_transition_time.seconds
    if not heard or ready.reason not in _SILENCES:
        return ready.message or ready.reason or "it is not reporting its status"
    return _SILENCES[ready.reason].format(human_duration(max(snapshot.now - heard, 0)))
