"""Reads pods that released versions have stored. Pure."""

from __future__ import annotations

from h9s._pb import core_pb2


def guess_created_with_node(pod: core_pb2.Pod) -> bool | None:
    """Return whether the pod had its `nodeName` from the start, or None if that can no longer be told.

    This is for pods without `created_with_node`, which versions up to 0.4.0 did not record. In those
    versions, a binding and an edit both raise the generation. So only a pod whose spec has never changed is
    certain to have been created with its node.
    """
    if not pod.spec.node_name:
        return False
    if pod.metadata.generation > 1:
        return None
    return pod.metadata.generation == 1
