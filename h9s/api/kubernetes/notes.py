"""Keeps h9s' own notes on users' objects out of Kubernetes' API. Pure.

Tools such as OpenTofu compare an object with what they wrote, and remove everything else. So the REST API and
admission webhooks get an object without its notes, and what they send back gets the notes again.

The notes are stored as annotations, and gRPC shows them. That is where released programs look for them, and
they keep an annotation that they do not know.
"""

from __future__ import annotations

import copy

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Namespace
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject, M
from h9s.api.network.services import CHOSEN_ADDRESS, has_chosen_address
from h9s.api.stacks.shared_networks import NO_SHARED_NETWORKS
from h9s.api.volumes.storage import MOVED_TO_CLASS, RESTORED_VOLUME
from h9s.api.workloads.config_changes import CONFIG_VERSIONS
from h9s.syntax.cron_schedules import SCHEDULE_CHANGE_ANNOTATION

#: The annotations that are notes, for each kind that has any.
NOTES: dict[type[ApiObject], tuple[str, ...]] = {
    CronJob: (SCHEDULE_CHANGE_ANNOTATION,),
    DaemonSet: (CONFIG_VERSIONS,),
    Deployment: (CONFIG_VERSIONS,),
    Namespace: (NO_SHARED_NETWORKS,),
    PersistentVolumeClaim: (MOVED_TO_CLASS, RESTORED_VOLUME),
    Service: (CHOSEN_ADDRESS,),
    StatefulSet: (CONFIG_VERSIONS,),
}


def without_notes(stored: M) -> M:
    """Return the object without its notes, and without a `loadBalancerIP` that h9s has chosen. If it has no
    notes, the result is the object itself."""
    names = _notes_of(stored)
    if not names:
        return stored
    shown = copy.deepcopy(stored)
    if isinstance(shown, Service) and has_chosen_address(shown):
        shown.spec.load_balancer_ip = ""
    for name in names:
        del shown.metadata.annotations[name]
    return shown


def restore_notes(new: ApiObject, stored: ApiObject) -> None:
    """Put back what `without_notes` has left out of `stored`, in place, unless `new` has a value for it."""
    if isinstance(new, Service) and isinstance(stored, Service):
        # The note belongs to the address. If the client names one, even the same, it is the client's own.
        if not has_chosen_address(stored) or new.spec.load_balancer_ip:
            return
        new.spec.load_balancer_ip = stored.spec.load_balancer_ip
    for name in _notes_of(stored):
        if name not in new.metadata.annotations:
            new.metadata.annotations[name] = stored.metadata.annotations[name]


def _notes_of(obj: ApiObject) -> list[str]:
    return [name for name in NOTES.get(type(obj), ()) if name in obj.metadata.annotations]
