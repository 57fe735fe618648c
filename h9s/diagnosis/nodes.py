"""Nodes."""

from __future__ import annotations

import re

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import Condition
from h9s.api import components
from h9s.conventions.path_probe import POD_NETWORK_READY
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.storage import of_waiting_volumes
from h9s.diagnosis.verdict import Verdict, condition
from h9s.syntax.durations import human_duration

_DOCTOR = "run `h9s doctor` on {}"
#: By the type and status of a ready node's condition: the label, the cause unless the message is, and the
#: next step.
FAULTS = {
    (components.RUNTIME_READY, "False"): (
        "No Docker",
        "its container runtime does not answer, so no container starts there",
        "start Docker on {0}, or run `h9s doctor` there",
    ),
    ("NetworkUnavailable", "True"): ("No network", "its pods have no network", _DOCTOR),
    (components.MEMORY_PRESSURE, "True"): (
        "Low on memory",
        "it is low on memory",
        "limit or move what takes it on {}: `howbectl top pods -A`",
    ),
    (components.DISK_PRESSURE, "True"): ("Low on disk", "it is low on disk space", "free disk space on {}"),
    (components.PID_PRESSURE, "True"): (
        "Too many processes",
        "it runs too many processes",
        "stop what starts them on {}",
    ),
    (components.SERVICE_PROXY_READY, "False"): ("Proxy fails", "", _DOCTOR),
    (components.INGRESS_CONTROLLER_READY, "False"): ("Ingress fails", "", _DOCTOR),
}
#: With those that may be another machine's fault, or pass by themselves.
_PROBLEMS = FAULTS | {
    (components.SERVICE_PROXY_READY, "Unknown"): (
        "No proxy",
        "its howbe-proxy does not report, so Services may be out of date there",
        _DOCTOR,
    ),
    (POD_NETWORK_READY, "False"): ("Pods cut off", "", _DOCTOR),
}


def of_node(node: Node, snapshot: Snapshot) -> Verdict:
    """By its conditions, which are the evidence, and by the volumes that wait for it."""
    verdict = _of_conditions(node, snapshot)
    if not (volumes := of_waiting_volumes(node, snapshot)):
        return verdict
    cause, step = f"{verdict.cause}; {volumes.cause}", f"{verdict.next_step}; {volumes.next_step}"
    return verdict._replace(level="error", cause=cause, next_step=step)


def _of_conditions(node: Node, snapshot: Snapshot) -> Verdict:
    name, ready = node.metadata.name, condition(node, components.READY)
    doctor = _DOCTOR.format(name)
    if not ready:
        return Verdict("busy", "Joining", "it has not reported yet", f"wait, or {doctor}")
    said = (_fact(name, ready),)
    if ready.reason == components.NODE_SHUTDOWN:
        return Verdict("warning", "Shut down", "its machine is shut down", f"start {name} again", said)
    if ready.status != "True":
        step = (
            f"start the machine or mend its network, then {doctor}" if ready.status == "Unknown" else doctor
        )
        if ready.reason == components.HOWBELET_STOPPED:
            step = f"start h9s on {name}; its pods run on, and by default are replaced after 5 minutes"
        return Verdict("error", "Not ready", _silence(ready, snapshot), step, said)
    if ready.reason == components.HOWBELET_RESTARTING:
        return Verdict("warning", "Howbelet down", ready.message, f"wait, or {doctor}", said)
    if found := [(each, texts) for key, texts in _PROBLEMS.items() if (each := condition(node, *key))]:
        first, (label, cause, step) = found[0]
        evidence = tuple(_fact(name, each) for each, _ in found)
        return Verdict("warning", label, cause or first.message or first.type, step.format(name), evidence)
    if node.spec.unschedulable:
        return Verdict("idle", "Cordoned", "it takes no new pods", f"run `howbectl uncordon {name}`")
    return Verdict("ok", "Ready")


def _fact(node: str, found: Condition) -> str:
    return f"node {node}: {found.type} is {found.status}: {found.message or found.reason}"


def _silence(ready: Condition, snapshot: Snapshot) -> str:
    """The message of a silent node tells how long it had been silent when the condition was written."""
    match = re.fullmatch(r"((?:no heartbeat|its howbelet) .* for) (\d{1,9})(?:\.\d+)? s(;.*|)", ready.message)
    if not match or not ready.last_transition_time.seconds:
        return ready.message or ready.reason or "it does not report"
    since = max(snapshot.now - ready.last_transition_time.seconds, 0)
    return f"{match[1]} {human_duration(int(match[2]) + since)}{match[3]}"
