"""Gives the label of the control plane to servers that have registered without it.

Pods whose node affinity avoids this label may already run on such a server, and may have no other node. So
the label is withheld while it would keep a workload off the server, and an event says so.
"""

from __future__ import annotations

import copy
import logging
from typing import NoReturn

from h9s._pb.api_pb2 import Operation
from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Event, Node, Pod
from h9s.api.cluster.components import CONTROL_PLANE_LABEL
from h9s.api.kinds import kind_of
from h9s.api.nodes.control_plane import lacks_label
from h9s.api.objects import collection_prefix, decode
from h9s.api.workloads.pod_templates import template_of
from h9s.api.workloads.pods import is_terminal
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import warning_event
from h9s.apiserver.stored_objects import DecodedObjects, find
from h9s.client import operations
from h9s.clock import Clock, now_timestamp
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError
from h9s.placement.node_affinity import matches
from h9s.store.protocol import Store, View

logger = logging.getLogger(__name__)

_CHECK_SECONDS = 20


async def keep_server_labels(store: Store, committer: Committer, clock: Clock) -> NoReturn:
    """Label the servers that lack the label, whenever this replica leads, until cancelled."""
    nodes = DecodedObjects(Node)
    while True:
        await sleep_until_next(_CHECK_SECONDS)
        if not store.leadership().ready:
            continue
        status = store.status()
        for node in nodes.at(store.view()):
            try:
                if lacks_label(node, status) and (step := _next_step(node, store.view(), clock)):
                    await committer.commit_own(step)
            except H9sError as error:
                logger.warning("cannot label server %s, trying again: %s", node.metadata.name, error.message)


def _next_step(node: Node, view: View, clock: Clock) -> Operation | None:
    """Return the operation that labels the node, or else the one that writes the event about why not. Return
    None if that event is stored already."""
    labeled = copy.deepcopy(node)
    labeled.metadata.labels[CONTROL_PLANE_LABEL] = "true"
    if not (workload := _displaced(view, node, labeled)):
        return operations.update(labeled)
    message = (
        f"this server does not get the label {CONTROL_PLANE_LABEL}, because {workload} could not run here "
        f"then. Change its node affinity, or run `howbectl label node {node.metadata.name} "
        f"{CONTROL_PLANE_LABEL}=true`"
    )
    name = f"{node.metadata.uid}.label"
    event = warning_event(node, "LabelWithheld", message, name=name, uid="", now=now_timestamp(clock))
    if (stored := find(view, Event, event.metadata.namespace, name)) is None:
        return operations.create(event)
    event.metadata.CopyFrom(stored.metadata)
    return None if stored.message == message else operations.update(event)


def _displaced(view: View, node: Node, labeled: Node) -> str:
    """Return the first workload that matches the node only without the label, or ""."""
    # Only an object that mentions the label can avoid it, so the others are not even decoded.
    label = CONTROL_PLANE_LABEL.encode()
    for cls in (DaemonSet, Deployment, StatefulSet, CronJob, Pod):
        kind = kind_of(cls)
        for found in (
            decode(kind, each.value, 0) for each in view.scan(collection_prefix(kind)) if label in each.value
        ):
            pod = found if isinstance(found, Pod) and not is_terminal(found) else template_of(found)
            if pod is not None and matches(pod.spec, node) and not matches(pod.spec, labeled):
                return f"{kind.kind.lower()}/{found.metadata.name} in {found.metadata.namespace}"
    return ""
