"""Refuses a commit that would empty a variable, if the stack's history cannot tell that.

`deploy` compares the variables with those of the stack's last revision. That is enough if this revision is
the sync's last deploy. It is not if the stack has no revision yet, if a server of 0.4.0 has deployed it
since, or if the account may not read the revision. Then no variable may be unset that was not so at the
sync's last deploy, as the record's `unset_variables` says. Servers of 0.4.0 read that field too, so every
deploy writes it.
"""

from __future__ import annotations

from h9s._pb.sync_pb2 import SyncFolder
from h9s.client.client import Client
from h9s.errors import ForbiddenError, InvalidError
from h9s.stacks.history.storage import ContentGoneError, read_content, read_history
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder, missing_values_error


async def require_values_without_revision(client: Client, record: SyncFolder, content: StackFolder) -> None:
    """Raise RefusedError if a variable has become unset, and `deploy` would not notice a lost value."""
    newly_unset = sorted(content.project.unset.difference(record.unset_variables))
    if not newly_unset or not record.objects:
        return
    if not await _is_last_revision(client, content.stack, record.deployed_commit):
        raise missing_values_error(newly_unset)


async def _is_last_revision(client: Client, stack: Stack, commit: str) -> bool:
    """Return whether the stack's last revision is from this commit, and its variables can be read."""
    try:
        revision = (await read_history(client, stack)).latest
        if not commit or revision is None or revision.git.commit != commit:
            return False
        await read_content(client, stack, revision)
    except (ContentGoneError, ForbiddenError, InvalidError):
        return False
    return True
