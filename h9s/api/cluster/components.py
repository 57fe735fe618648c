"""Where the state of h9s' components is stored: node conditions, and the Leases of schedulers and
controller managers."""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s.api import conditions

#: The node condition that tells whether its howbelet reports.
READY = "Ready"
#: Its reason while the howbelet sends heartbeats.
HOWBELET_READY = "HowbeletReady"
#: Its reasons while the howbelet does not report but its machine answers. The pods still run: the node
#: stays ready for a while, and later its pods are evicted later than those of a lost machine.
HOWBELET_RESTARTING = "HowbeletRestarting"
HOWBELET_STOPPED = "HowbeletStopped"
#: Its reason when the node is lost: the howbelet does not report, and the machine does not answer.
NODE_SILENT = "NodeStatusUnknown"
#: Its reason when the node is lost although its machine accepts connections at the howbelet's port.
HOWBELET_UNRESPONSIVE = "HowbeletUnresponsive"
#: Its reason since the node's machine has begun to shut down, until its howbelet reports again.
NODE_SHUTDOWN = "NodeShutdown"
#: Its reason, with the status False, when the node is lost because its paths to all its peers are bad while
#: theirs are good. Its howbelet may still report, and its pods still run.
BAD_NETWORK = "BadNetwork"
#: The node condition that tells whether its container runtime answers. Missing if it always has. It is also
#: the declared feature of a howbelet that keeps it current.
RUNTIME_READY = "ContainerRuntimeReady"
#: Its reason while the runtime does not answer. It is also the reason in the condition Ready of a failed pod
#: that cannot be restarted without the runtime, and in that of a node that has only such pods.
RUNTIME_UNAVAILABLE = "ContainerRuntimeUnavailable"
#: The node condition that tells whether its howbe-proxy reports. Missing if none has ever reported.
SERVICE_PROXY_READY = "ServiceProxyReady"
#: Its reason while the proxy works, but in userspace, where it cannot enforce NetworkPolicies.
POLICIES_NOT_ENFORCED = "PoliciesNotEnforced"
#: The condition for a node's howbe-ingress. It is missing if none has ever reported.
INGRESS_CONTROLLER_READY = "IngressControllerReady"

#: The node condition that names the processes which hang there, or which were just restarted for that. Its
#: reason is a `h9s.programs.hangs.standstill.Trouble`. It is missing while there is nothing to report.
PROCESS_HUNG = "ProcessHung"

#: The node conditions that tell whether a resource is short, and the declared feature of a howbelet that
#: keeps them current.
MEMORY_PRESSURE, DISK_PRESSURE, PID_PRESSURE = "MemoryPressure", "DiskPressure", "PIDPressure"

#: The leader sets these; a howbelet's reports leave them as they are.
LIVENESS = (READY, SERVICE_PROXY_READY, INGRESS_CONTROLLER_READY)

#: The label of the Lease that a scheduler or controller manager renews while it runs; its value is the
#: component's name.
COMPONENT_LABEL = "h9s.io/component"

#: On a Lease: a former holder whose node is lost, and who may not know yet that it was replaced. If that is a
#: scheduler or controller manager, the apiserver refuses its writes.
REPLACED_HOLDER = "h9s.io/replaced-holder"

#: The label of the servers' Nodes. Its value is "true", as on k3s.
CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"


def is_lost(node: Node) -> bool:
    """Return whether the node's machine is dead or cannot do its work, so that others take over its roles.

    That includes a howbelet that hangs or starves for so long that its pods are replaced. A node is not lost
    if its howbelet or its container runtime is merely stopped.
    """
    ready = conditions.get(node.status.conditions, READY)
    return ready is not None and ready.reason in (NODE_SILENT, HOWBELET_UNRESPONSIVE, BAD_NETWORK)


def forwards_in_userspace(node: Node) -> bool:
    """Return whether the node's proxy has reported that it works in the mode `userspace`."""
    proxy = conditions.get(node.status.conditions, SERVICE_PROXY_READY)
    return proxy is not None and proxy.reason == POLICIES_NOT_ENFORCED
