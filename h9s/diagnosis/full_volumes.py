"""Warns of replicated volumes that have run full. That is read from events, because the volume may have room
again by now."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.core_pb2 import Event, Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import used_claims
from h9s.api.volumes import replication
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import Verdict

#: For how long after a volume has run full there is a warning.
_RECENT_SECONDS = 3600


def with_fullness(verdict: Verdict, claim: PersistentVolumeClaim, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a replicated claim, with a warning if it has run full."""
    if (event := _ran_full(claim.metadata.namespace, claim.metadata.name, snapshot)) is None:
        return verdict
    cause = "; ".join(filter(None, (f"{event.message}, so writes may have failed", verdict.cause)))
    if verdict.level == "error":
        return verdict._replace(evidence=(*verdict.evidence, event.message))
    step = "increase the claim's storage request"
    if STACK_LABEL in claim.metadata.labels:
        step = "give the volume a larger `x-h9s-size` in the Compose file and deploy again, or " + step
    return Verdict("warning", "Ran full", cause, f"if it needs more space right away, {step}")


def with_full_claims(verdict: Verdict, pods: Iterable[Pod], snapshot: Snapshot) -> Verdict:
    """Return a verdict on these pods, with each of their claims that has run full as evidence."""
    claims = sorted({(pod.metadata.namespace, name) for pod in pods for name in used_claims(pod)})
    found = [
        f"claim {name}: {event.message}"
        for namespace, name in claims
        if (event := _ran_full(namespace, name, snapshot))
    ]
    return verdict._replace(evidence=(*verdict.evidence, *found)) if found else verdict


def _ran_full(namespace: str, name: str, snapshot: Snapshot) -> Event | None:
    # `warnings` needs an object. One with only the name spares reading the claims if there is no event.
    named = PersistentVolumeClaim(metadata=ObjectMeta(namespace=namespace, name=name))
    for event in snapshot.warnings(named):
        if event.reason == replication.RAN_FULL and snapshot.is_recent(event.last_timestamp, _RECENT_SECONDS):
            # The event has only the claim's name, so it may be about an earlier claim of that name.
            claim = snapshot.get(PersistentVolumeClaim, namespace, name)
            created = claim.metadata.creation_timestamp.seconds if claim else 0
            return event if created <= event.last_timestamp.seconds else None
    return None
