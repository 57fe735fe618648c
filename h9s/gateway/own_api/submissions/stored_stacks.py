"""The StackActions that deploy a stack from its stored files: Rollback and Redeploy."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from h9s.api.stacks.stack_history import ROLL_BACK
from h9s.errors import RefusedError
from h9s.gateway.own_api.submissions.deployer import Deployer, objects_of, revision_fields
from h9s.gateway.own_api.submissions.takeovers import last_content
from h9s.stacks.deploying.stored import redeploy_request, rollback_request
from h9s.stacks.history.storage import read_history
from h9s.stacks.members import Stack
from h9s.stacks.syncs import rollback_warnings


async def deploy_stored(
    deployer: Deployer, stack: Stack, spec: dict[str, Any], *, dry_run: bool
) -> dict[str, Any]:
    """Carry out the checked spec of a StackAction, and return its status. Raises H9sError."""
    client, compute = deployer.client, deployer.compute_files
    if spec["action"] == ROLL_BACK:
        request = await rollback_request(client, stack, spec.get("revision") or None, compute)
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
    may_unmount = bool(spec.get("unmountVolumes"))
    result = await deployer.run(replace(request, unmount_volumes=may_unmount), dry_run=dry_run)
    status = {"objects": objects_of(result), "fromRevision": request.basis.number, **revision_fields(result)}
    if dry_run:
        before = await last_content(client, await read_history(client, stack))
        status |= await deployer.preview(before, result)
    return status | {"warnings": deployer.reporter.warnings}
