"""Protects what already runs when a folder is deployed for the first time.

- If the deploy would restart a workload, the folder takes it over as it is, and gets the state Differs. The
  next commit that changes the folder deploys it.
- The sync's own work is not protected so: a deploy that was cut off, or what has moved from another folder.
- A service must not lose a mounted file. Git may ignore such files, as it often does with keys.

`sync now --redeploy` turns all of this off.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s.api.managed_fields.steps import Step
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.diagnosis.verdict import listed
from h9s.errors import ForbiddenError
from h9s.stacks.members import WORKLOAD_KINDS, Workload, list_labelled
from h9s.sync.unprivileged.deploying.changes import interrupted_workloads
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.records import owned
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder


async def may_take_over(client: Client, state: RunState, due: DueFolder) -> bool:
    """Return whether the rules can apply. If not, the folder needs no dry run of its own before its
    deploy."""
    if due.record.deployed_commit or due.path in state.request.redeploy:
        return False
    if not isinstance(due.content, StackFolder):
        return True
    # A deploy refuses to touch workloads that are not the stack's.
    stack = due.content.stack
    try:
        return bool(await list_labelled(client, WORKLOAD_KINDS, stack.namespace, stack.selector))
    except ForbiddenError:
        # The dry run fails with better advice.
        return True


def why_left_running(state: RunState, due: DueFolder, steps: Sequence[Step]) -> str:
    """Return why the folder is taken over without a deploy, or "". `steps` are those of a dry run."""
    if owned(due.record) or due.path in state.request.redeploy:
        return ""
    own_origins = _own_origins(state)
    interrupted = [workload.metadata for workload in interrupted_workloads(steps)]
    names = [each.name for each in interrupted if each.annotations.get(syncs.ORIGIN) not in own_origins]
    if not names:
        return ""
    return (
        f"a deploy would restart {listed(names)}, so it keeps running unchanged until a commit changes the "
        f"folder, or until you run `{state.redeploy_command(due.path)}`"
    )


def _own_origins(state: RunState) -> set[str]:
    """Return the values of `syncs.ORIGIN` that the sync's earlier runs may have left on workloads."""
    commits = set()
    for record in state.sync.status.folders:
        commits.add(record.deployed_commit)
        if record.state == syncs.PENDING:
            commits.add(record.commit)
    return {syncs.origin(state.sync, commit) for commit in commits}


def lost_files_problem(state: RunState, due: DueFolder, steps: Sequence[Step]) -> str:
    """Return the message about the mounted files that running services would lose, or ""."""
    if not isinstance(due.content, StackFolder) or due.path in state.request.redeploy:
        return ""
    lost: list[str] = []
    for step in steps:
        if isinstance(step.before, Workload) and isinstance(step.message, Workload):
            before, after = _mounted_files(step.before), _mounted_files(step.message)
            # A mount that the Compose file no longer has is given up on purpose.
            for mount in before.keys() & after.keys():
                lost += before[mount] - after[mount]
    if not lost:
        return ""
    return (
        f"the running stack has {listed(sorted(lost))}, which is missing from the repository: commit it, "
        f"or continue without it with `{state.redeploy_command(due.path)}`"
    )


def _mounted_files(workload: Workload) -> dict[tuple[str, str], set[str]]:
    """Return the paths of the files in each read-only folder, by the container and the mount's path."""
    spec = workload.spec.template.spec
    # A small folder is copied into a Secret, and an empty one becomes an emptyDir.
    files_by_volume = {}
    for volume in spec.volumes:
        if volume.HasField("secret") or volume.HasField("empty_dir"):
            files_by_volume[volume.name] = [item.path for item in volume.secret.items]
    found = {}
    for container in spec.containers:
        for mount in container.volume_mounts:
            if mount.name in files_by_volume:
                below_mount = [path.removeprefix(mount.sub_path) for path in files_by_volume[mount.name]]
                found[container.name, mount.mount_path] = {mount.mount_path + path for path in below_mount}
    return found
