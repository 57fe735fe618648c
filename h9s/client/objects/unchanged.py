"""Checks that the objects of a planned change are still as they were when it was planned."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.steps import Step
from h9s.api.objects import object_name
from h9s.api.workloads.pod_templates import REVISION_ANNOTATION
from h9s.client.objects.served_objects import is_undefined
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import CommandError, CompactedError, ForbiddenError, InvalidError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client


async def require_unchanged(client: Client, steps: Sequence[Step], revision: int) -> None:
    """Raise CommandError if an object of the steps was created, changed or deleted after the revision. A
    status does not count. If the past cannot be read, every write counts."""
    latest = (await client.plan()).revision
    if revision > latest:
        raise CommandError(f"revision {revision} does not exist yet: the latest is {latest}")

    async def change_of(step: Step) -> str:
        current, kind, metadata = step.before, kind_of(step.message), step.message.metadata
        if current is not None and int(current.metadata.resource_version) <= revision:
            return ""
        try:
            earlier = await client.get(kind, metadata.name, metadata.namespace, revision=revision)
        except (NotFoundError, InvalidError) as error:
            if isinstance(error, InvalidError) and not is_undefined(kind, error):
                raise
            return "" if current is None else "was created"
        except (CompactedError, ForbiddenError):
            # The past cannot be read. Creating a missing object is allowed, as it overwrites nothing.
            return "" if current is None else "was written"
        if current is None:
            return "was deleted"
        return "" if _declared(earlier) == _declared(current) else "was changed"

    changes = await gather_bounded(map(change_of, steps))
    if conflicts := [
        f"{object_name(step.message)} {what}" for step, what in zip(steps, changes, strict=True) if what
    ]:
        raise CommandError(
            f"since revision {revision}, {'; '.join(conflicts)}. Nothing was applied: plan again"
        )


def _declared(obj: ApiObject) -> tuple[object, ...]:
    """Return the parts of an object that a manifest declares, for comparing two versions without their
    status."""
    metadata = obj.metadata
    annotations = {key: value for key, value in metadata.annotations.items() if key != REVISION_ANNOTATION}
    content: Any = copy.deepcopy(obj)
    content.ClearField("metadata")
    is_deleted = metadata.HasField("deletion_timestamp")
    # The generation changes with the spec. For a kind without a generation, the content is compared.
    return metadata.uid, is_deleted, dict(metadata.labels), annotations, metadata.generation or content
