"""Carries out `--prefer-node`: services that work with their machine itself run on that node while they can.

Such a service runs anywhere, but its port at 127.0.0.1 is of no use to a web server on another machine. An
import names the machine that the stack comes from.
"""

from __future__ import annotations

from h9s.api.volumes.storage import HOSTNAME_LABEL
from h9s.compose.conversion.context import Service
from h9s.compose.project import Model

_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
#: All machines have these files, and a service does not care whose it reads.
_TIME_ZONE_FILES = ("/etc/localtime", "/etc/timezone")


def prefer_node(service: Service) -> None:
    """Let the service's pod prefer the stack's node, if it has one and the service uses its machine."""
    node = service.stack.routing.options.preferred_node
    if not node or not _uses_its_machine(service) or service.deploy.peek("mode") == "global":
        return
    wanted: Model = {"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": [node]}]}
    affinity = service.pod.setdefault("affinity", {}).setdefault("nodeAffinity", {})
    affinity[_PREFERRED] = [{"weight": 100, "preference": wanted}]


def _uses_its_machine(service: Service) -> bool:
    pod = service.pod
    if pod.get("hostNetwork") or pod.get("hostPID") or service.keys.peek("devices"):
        return True
    if any(port.get("hostPort") for port in service.container.get("ports", ())):
        return True
    if any(entry.endswith("=host-gateway") for entry in service.keys.peek("extra_hosts") or ()):
        return True
    paths = [volume["hostPath"]["path"] for volume in pod.get("volumes", ()) if "hostPath" in volume]
    return any(path not in _TIME_ZONE_FILES for path in paths)
