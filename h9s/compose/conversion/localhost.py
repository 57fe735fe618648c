"""Keeps services on one machine if they can meet at that machine's own address, such as 127.0.0.1.

1. A service with the host's network reaches every port that is open on its machine.
2. A service with `host-gateway` reaches those ports too, except the ones at a loopback address.
3. Services that reach each other in these ways, and those that share volumes with them, are the stack's
   *localhost group*. Its pods must run on one machine, so each gets the constraints and devices of all.
   Admission gives each the claims of all, so that they fail over together (`admission/localhost_groups.py`).
4. Services that only publish ports at loopback addresses cannot reach each other there. But one program of
   the host may use all these ports, so their pods prefer one machine.

Only services with one pod take part. Services whose placement constraints differ are left where those put
them. So are services that keep the pods of an earlier release, whose machine the others only prefer.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from h9s.api.nodes import device_files
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, SERVICE_LABEL
from h9s.api.stacks.stack_names import digest
from h9s.compose.conversion.context import Service, label_value
from h9s.compose.conversion.devices import require_devices
from h9s.compose.conversion.placement import REQUIRED, on_machine_of
from h9s.compose.project import Model

_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
_LOCAL_PORT = re.compile(r"(?:localhost|127\.0\.0\.1):(\d{1,5})\b")
_TOGETHER = (
    "these services run on one machine, so that they can meet at 127.0.0.1. If they have volumes on different"
    " machines, use `howbectl volume move --node`, or give them different placement constraints"
)
_NOT_YET_TOGETHER = (
    "it keeps the pods of an earlier release, and so is not held on one machine with the services that it"
    " meets at 127.0.0.1. Its next change brings that"
)
_ONLY_ON_ITS_MACHINE = (
    "open only on the pod's machine, which may not be the one that it ran on before. A program of the host or"
    " another stack may then no longer find it: choose the machine in deploy.placement"
)


def keep_together(services: Sequence[Service]) -> None:
    """Place the services that can meet on their machine.

    Call this when services that share a network have joined their pods.
    """
    for service in services:
        _note_local_ports(service)
        _warn_of_ports_on_all_nodes(service, services)
    single = [each for each in services if each.replicas == 1 and not _is_global(each)]
    meeting = [each for each in single if _meets_another(each, single)]
    if not meeting:
        _prefer_one_machine([each for each in single if _loopback_ports(each)])
        return
    if len({_constraints(each) for each in meeting} - {frozenset()}) > 1:
        for service in meeting:
            text = "services with different constraints are not kept on one machine, to meet at 127.0.0.1"
            service.keys.note("deploy", text)
        return
    group = _with_sharers_of_volumes(meeting, services)
    _require_one_machine([each for each in group if each.is_like_docker])
    if spared := [each for each in meeting if not each.is_like_docker]:
        _prefer_one_machine(meeting)
        for service in spared:
            service.stack.top.section("services").note(service.name, _NOT_YET_TOGETHER)


# -- who meets whom


def _meets_another(service: Service, services: Sequence[Service]) -> bool:
    return any(_meet(service, other) for other in services if other is not service)


def _meet(one: Service, other: Service) -> bool:
    return _reaches(one, other) or _reaches(other, one)


def _reaches(caller: Service, listener: Service) -> bool:
    addresses = [port.get("hostIP", "") for port in _host_ports(listener)]
    listens_everywhere = _has_host_network(listener) or "" in addresses
    if _has_host_network(caller):
        return listens_everywhere or bool(_loopback_ports(listener))
    has_gateway = any(each.endswith("=host-gateway") for each in caller.keys.peek("extra_hosts") or ())
    return has_gateway and listens_everywhere


def _has_host_network(service: Service) -> bool:
    return "hostNetwork" in service.pod


def _host_ports(service: Service) -> list[Model]:
    return [port for port in service.container.get("ports", ()) if port.get("hostPort")]


def _loopback_ports(service: Service) -> list[Model]:
    return [port for port in _host_ports(service) if port.get("hostIP", "").startswith("127.")]


def _is_global(service: Service) -> bool:
    return bool(service.deploy.peek("mode") == "global")


def _constraints(service: Service) -> frozenset[str]:
    written = service.deploy.section("placement").peek("constraints") or ()
    return frozenset("".join(each.split()) for each in written)


def _with_sharers_of_volumes(meeting: Sequence[Service], services: Sequence[Service]) -> list[Service]:
    """Return these services, and all that volumes connect to them."""
    group = {each.name: each for each in meeting}
    while True:
        volumes = {volume for each in group.values() for volume in each.local_volumes}
        more = {
            each.name: each for each in services if each.name not in group and each.local_volumes & volumes
        }
        if not more:
            return list(group.values())
        group |= more


# -- where they run


def _require_one_machine(group: Sequence[Service]) -> None:
    """The first pod chooses the machine for all, so it must have the needs of all."""
    names = sorted(each.name for each in group)
    devices = sorted({path for each in group for path in device_files.needed_by(each.annotations)})
    requirements: list[Model] = []
    for service in sorted(group, key=lambda each: each.name):
        requirements += [each for each in _node_requirements(service) if each not in requirements]
    # The label changes with the group's needs. So a deploy then replaces all its pods, and the new ones
    # neither lack a claim of the others, nor follow an old pod.
    label = digest([names, devices, requirements, sorted({it for each in group for it in _data_of(each)})])
    for service in group:
        service.labels[LOCALHOST_GROUP] = label
        affinity = service.pod.setdefault("affinity", {})
        affinity["podAffinity"] = {
            REQUIRED: [on_machine_of(service.stack.selector() | {LOCALHOST_GROUP: label})]
        }
        if requirements:
            affinity["nodeAffinity"] = {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": requirements}]}}
        require_devices(service, devices)
        service.stack.top.section("services").note(service.name, _TOGETHER, harmless=True)


def _node_requirements(service: Service) -> list[Model]:
    affinity = service.pod.get("affinity", {}).get("nodeAffinity")
    return list(affinity[REQUIRED]["nodeSelectorTerms"][0]["matchExpressions"]) if affinity else []


def _data_of(service: Service) -> set[str]:
    """Return the service's claims that are on one machine, and its host paths."""
    paths = {volume["hostPath"]["path"] for volume in service.pod.get("volumes", ()) if "hostPath" in volume}
    return service.local_volumes | paths


def _prefer_one_machine(services: Sequence[Service]) -> None:
    for service in services:
        others = sorted(label_value(each.name) for each in services if each is not service)
        if not others or not service.is_like_docker:
            continue
        term = on_machine_of(service.stack.selector())
        term["labelSelector"]["matchExpressions"] = [
            {"key": SERVICE_LABEL, "operator": "In", "values": others}
        ]
        affinity = service.pod.setdefault("affinity", {}).setdefault("podAffinity", {})
        affinity[_PREFERRED] = [{"weight": 100, "podAffinityTerm": term}]


# -- what the user is told


def _note_local_ports(service: Service) -> None:
    if _is_global(service) or _constraints(service):
        return
    if _has_host_network(service):
        service.keys.note("network_mode", f"the service's ports are {_ONLY_ON_ITS_MACHINE}")
    for port in _loopback_ports(service):
        about = f"{port['hostIP']}:{port['hostPort']}"
        service.keys.note("ports", f"a port at a loopback address is {_ONLY_ON_ITS_MACHINE}", about=about)


def _warn_of_ports_on_all_nodes(caller: Service, services: Sequence[Service]) -> None:
    """Warn if the caller's settings name 127.0.0.1 with a port that is published at the nodes' addresses."""
    if not _has_host_network(caller):
        return
    settings = [caller.keys.peek(key) for key in ("environment", "file_variables", "command")]
    called = {int(number) for number in _LOCAL_PORT.findall(str(settings))}
    for listener in services:
        on_its_machine = {port["hostPort"] for port in _host_ports(listener)}
        for port in listener.described_ports:
            if port.published in called - on_its_machine:
                caller.keys.lose(
                    "network_mode",
                    "a port that is published without an address does not answer at 127.0.0.1: use the name"
                    " of its service, or publish it at 127.0.0.1",
                    about=f"port {port.published} of {listener.name}",
                )
