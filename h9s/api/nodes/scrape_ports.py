"""The port at which a howbelet answers Prometheus as a kubelet does.

Kubernetes' clients look for it in a Node's `kubeletEndpoint`. All versions of h9s store the port of the
howbelet's gRPC server in that field. So the port for Prometheus is stored in an annotation, and the REST API
shows it in `kubeletEndpoint`.
"""

from __future__ import annotations

import re

from h9s._pb.core_pb2 import Node

#: On Nodes, written by the howbelet: the port at which Prometheus gets the metrics of the node.
ANNOTATION = "h9s.io/metrics-port"
#: Prometheus' operator and other tools use it without looking at the node.
KUBELET_PORT = 10250


def spare_port(howbelet_port: int) -> int:
    """Return the port for machines on which `KUBELET_PORT` is taken."""
    return howbelet_port + 2


def port_of(node: Node) -> int:
    """Return the port that the node has announced, or 0."""
    text = node.metadata.annotations.get(ANNOTATION, "")
    return int(text) if re.fullmatch(r"[0-9]{1,5}", text) else 0
