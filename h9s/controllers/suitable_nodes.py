"""Which nodes could run a pod, for the controllers that get images there before the pod exists."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.images import unfit_images
from h9s.api.volumes import replication, storage
from h9s.controllers.cluster import Cluster
from h9s.placement.filters import passes_static_filters
from h9s.placement.node import ObservedNode
from h9s.placement.node_affinity import Terms, matches_any
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.volume_matching import node_affinity_terms


def suitability_test(cluster: Cluster, pod: Pod, nodes: Mapping[str, ObservedNode]) -> Callable[[str], bool]:
    """Return a function that says whether one of `nodes` could take the pod if it had no others."""
    requirements = requirements_of(pod)
    affinities = volume_affinities(cluster, pod)

    def suits(name: str) -> bool:
        node = nodes.get(name)
        return (
            node is not None
            and not node.not_ready
            and passes_static_filters(requirements, node)
            and all(matches_any(terms, name, node.labels) for terms in affinities)
            and not unfit_images.unfit_on(cluster.nodes.get("", name) or Node(), pod)
        )

    return suits


def volume_affinities(cluster: Cluster, pod: Pod) -> list[Terms]:
    """Return where the volumes are that stay behind if the pod moves."""
    claims = (cluster.claims.get(pod.metadata.namespace, name) for name in storage.claim_names(pod))
    volumes = (cluster.volumes.get("", each.spec.volume_name) for each in claims if each is not None)
    found = (
        node_affinity_terms(each)
        for each in volumes
        if each and not (replication.is_replicated(each) or _is_ephemeral(each.spec.claim_ref, pod))
    )
    return [terms for terms in found if terms is not None]


def _is_ephemeral(claim: Any, pod: Pod) -> bool:
    """Return whether the claim is that of one of the pod's ephemeral volumes. Such a claim is made anew for
    the next pod."""
    own = (each for each in pod.spec.volumes if each.HasField("ephemeral"))
    return any(claim.name == storage.ephemeral_claim_name(pod, each) for each in own)
