"""Warnings about annotations and labels for add-ons whose work h9s does itself."""

from __future__ import annotations

import re
from collections.abc import Iterator

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Node
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject
from h9s.api.workloads.config_changes import ROLLOUT_ON_CHANGE, Workload

#: MetalLB, kube-vip, Cilium, PureLB, OpenELB, LoxiLB, Calico and k3s' ServiceLB.
_BALANCER = re.compile(
    r"(metallb\.(io|universe\.tf)|kube-vip\.io|lbipam\.cilium\.io|purelb\.io|(lb|\w+\.openelb)\.kubesphere\.io"
    r"|loxilb\.io|svccontroller\.k3s\.cattle\.io)/|io\.cilium/lb-ipam-|projectcalico\.org/loadBalancerIPs"
)
_NAMES_ADDRESS = re.compile(r"(?i)(ips|/addresses|/staticip|^eip\..*/v1alpha1)$")
#: Reloader, Wave and fabric8's configmapcontroller.
_RELOADER = re.compile(r"((\w+\.)?reloader\.stakater\.com|wave\.pusher\.com|configmap\.fabric8\.io)/")
_POOL = "the pool in `loadBalancerAddresses` of the ClusterNetwork"


def add_on_advice(obj: ApiObject) -> Iterator[str]:
    """Yield a warning for each annotation or label of such an add-on, which says what to use instead."""
    if isinstance(obj, Node) or (isinstance(obj, Service) and not obj.spec.load_balancer_class):
        for field, entries in (("annotations", obj.metadata.annotations), ("labels", obj.metadata.labels)):
            for key in sorted(filter(_BALANCER.match, entries)):
                if alternative := _balancer_alternative(obj, key, entries[key].strip()):
                    yield f"metadata.{field}[{key}]: h9s' own load balancer ignores it; {alternative}"
    elif isinstance(obj, Workload | ConfigMap | Secret) and ROLLOUT_ON_CHANGE not in obj.metadata.annotations:
        places = {"metadata": obj.metadata}
        if isinstance(obj, Workload):
            places["spec.template.metadata"] = obj.spec.template.metadata
        for path, metadata in places.items():
            for key in sorted(filter(_RELOADER.match, metadata.annotations)):
                if metadata.annotations[key] != "false" and not key.endswith("/ignore"):
                    yield (
                        f"{path}.annotations[{key}]: it has no effect without its add-on;"
                        f' give the workload the annotation {ROLLOUT_ON_CHANGE}: "true", and h9s replaces'
                        " its pods when its ConfigMaps or Secrets change"
                    )


def _balancer_alternative(obj: Node | Service, key: str, text: str) -> str:
    """Return what to use instead of a load balancer's annotation or label, or "" if it needs no warning."""
    if isinstance(obj, Node) or key.startswith("svccontroller."):
        return "the label node.kubernetes.io/exclude-from-external-load-balancers leaves a node out"
    if _NAMES_ADDRESS.search(key):
        return (
            "" if text == obj.spec.load_balancer_ip else f"set spec.loadBalancerIP to an address of {_POOL}"
        )
    # The add-ons' keys say either "shared" or "sharing".
    if "shar" in key:
        return "an address of a pool belongs to one Service, which can have both TCP and UDP ports"
    return f"addresses come from {_POOL}, and spec.loadBalancerIP chooses one"
