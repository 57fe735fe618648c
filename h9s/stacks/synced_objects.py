"""The objects that a sync has deployed: how its status names them, and whether they are still as they
were."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb.networking_pb2 import Ingress
from h9s._pb.sync_pb2 import SyncObject
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, is_custom_group, kind_by, kind_of
from h9s.api.manifests.codec import to_dict
from h9s.api.stacks import syncs
from h9s.api.stacks.held_routes import released
from h9s.api.stacks.stack_labels import NEW_IMAGE, ROLLBACK, ROLLBACK_LOG
from h9s.api.workloads.config_changes import CONFIG_CHANGE, CONFIG_VERSIONS
from h9s.api.workloads.pod_templates import REVISION_ANNOTATION
from h9s.client.objects.served_objects import find_object
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, H9sError
from h9s.syntax.names import LAST_APPLIED

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The cluster changes or deletes objects of these kinds by itself, so they get no digest.
_UNSTEADY = ("Job", "Namespace", "PersistentVolume", "PersistentVolumeClaim", "Pod")
#: Annotations that tools and controllers write. They are left out of the digest.
_BOOKKEEPING = (
    *(LAST_APPLIED, REVISION_ANNOTATION, ROLLBACK, ROLLBACK_LOG, syncs.ORIGIN),
    *(CONFIG_CHANGE, CONFIG_VERSIONS, NEW_IMAGE, "kubectl.kubernetes.io/restartedAt"),
)


def entry_of(obj: ApiObject, digest: str = "") -> SyncObject:
    """Return the entry that names the object in a sync's status."""
    kind, metadata = kind_of(obj), obj.metadata
    namespace = metadata.namespace if kind.namespaced else ""
    return SyncObject(
        group=kind.group, kind=kind.kind, namespace=namespace, name=metadata.name, digest=digest
    )


def digest_of(obj: ApiObject, *, with_replicas: bool = True) -> str:
    """Return a hash of what a person can change in a stored object; "" if the cluster changes that too.

    `with_replicas=False` leaves out `spec.replicas`. It is for an object whose manifest does not set them.
    """
    document = to_dict(released(obj) if isinstance(obj, Ingress) else obj)
    is_filled_by_cluster = (
        "aggregationRule" in document or document.get("type") == "kubernetes.io/service-account-token"
    )
    if is_filled_by_cluster or kind_of(obj).built_in_name in _UNSTEADY:
        return ""
    metadata = document["metadata"]
    # A Secret's uid salts its hash. Whoever may not read the Secret does not know the uid, and so cannot test
    # guessed passwords against the hash.
    kept = ("labels", "annotations", *(["uid"] if document["kind"] == "Secret" else []))
    document |= {"apiVersion": None, "status": None, "metadata": {key: metadata.get(key) for key in kept}}
    spec = document["spec"] if isinstance(document.get("spec"), dict) else {}
    if not with_replicas:
        spec.pop("replicas", None)
    template = {} if kind_of(obj).is_custom else spec.get("template", {})
    for each in (document["metadata"], template.get("metadata", {})):
        each["annotations"] = {
            k: v for k, v in (each.get("annotations") or {}).items() if k not in _BOOKKEEPING
        }
    return hashlib.sha256(json.dumps(document, sort_keys=True).encode()).hexdigest()[:10]


def has_changed(entry: SyncObject, obj: ApiObject | None) -> bool:
    """Return whether somebody has changed or deleted the object since the sync has deployed it. An entry
    without a digest never counts as changed, because the cluster changes that object too."""
    if not entry.digest:
        return False
    if obj is None:
        return True
    # The entry does not say whether its digest covers the replicas, so either digest counts as a match.
    return all(entry.digest != digest_of(obj, with_replicas=it) for it in (True, False))


async def read_entries(client: Client, entries: Sequence[SyncObject]) -> list[ApiObject | H9sError | None]:
    """Return each object as it is now, None if it does not exist, or the refusal to show it."""
    has_custom = any(is_custom_group(it.group) for it in entries)
    custom = CustomKinds(await client.access.discover() if has_custom else ())

    async def read(entry: SyncObject) -> ApiObject | H9sError | None:
        kind = (custom.by_name if is_custom_group(entry.group) else kind_by)(entry.group, entry.kind)
        try:
            return None if kind is None else await find_object(client, kind, entry.name, entry.namespace)
        except ForbiddenError as error:
            return error

    return list(await gather_bounded(map(read, entries)))
