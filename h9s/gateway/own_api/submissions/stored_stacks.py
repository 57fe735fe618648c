"""The StackActions that deploy a stack from its stored files: Rollback and Redeploy."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from h9s.api.stacks.stack_history import ROLL_BACK
from h9s.errors import RefusedError
from h9s.gateway.own_api.stack_updates import data_rollback_document, restore_document
from h9s.gateway.own_api.submissions.deployer import Deployer, objects_of, revision_fields
from h9s.gateway.own_api.submissions.takeovers import last_content
from h9s.stacks.deploying.stored import redeploy_request, rollback_request
from h9s.stacks.history.storage import read_history
from h9s.stacks.members import Stack
from h9s.stacks.syncs import rollback_warnings
from h9s.stacks.updating.data_rollback import DataRollback


async def deploy_stored(
    deployer: Deployer, stack: Stack, spec: dict[str, Any], *, dry_run: bool
) -> dict[str, Any]:
    """Carry out the checked spec of a StackAction, and return its status. Raises H9sError."""
    client, compute = deployer.client, deployer.compute_files
    if spec["action"] == ROLL_BACK:
        number, with_data = spec.get("revision") or None, bool(spec.get("withData"))
        request = await rollback_request(client, stack, number, compute, with_data=with_data)
        for warning in await rollback_warnings(client, stack):
            deployer.reporter.warn(warning)
    else:
        request = await redeploy_request(client, stack, force=bool(spec.get("force")), compute=compute)
    assert request.basis is not None
    if spec.get("ifRevision") not in (None, request.if_stack_revision):
        raise RefusedError(
            f"stack {stack.name} has changed meanwhile, and is at revision {request.if_stack_revision} now."
            " Nothing was changed: look at it again"
        )
    data = request.rollback.data if request.rollback else None
    if data is not None and (reviewed := spec.get("ifCheckpoint")):
        _require_checkpoint(data, reviewed)
    may_unmount = bool(spec.get("unmountVolumes"))
    result = await deployer.run(replace(request, unmount_volumes=may_unmount), dry_run=dry_run)
    status = {"objects": objects_of(result), "fromRevision": request.basis.number, **revision_fields(result)}
    if data is not None:
        status["data"] = data_rollback_document(data)
    if result.restore is not None:
        status["restore"] = restore_document(result.restore)
    if dry_run:
        before = await last_content(client, await read_history(client, stack))
        status |= await deployer.preview(before, result)
    return status | {"warnings": deployer.reporter.warnings}


def _require_checkpoint(data: DataRollback, reviewed: str) -> None:
    name = data.checkpoint.metadata.name
    if name != reviewed:
        raise RefusedError(
            f"the data would come from checkpoint {name}, and not from the one that you have reviewed."
            " Nothing was changed: look at it again"
        )
