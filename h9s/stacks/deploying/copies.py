"""Keeps a restored copy of a stack from being deployed like its original.

A copy from `backup restore --as` has the original's files, but not all that they ask for: it has no published
ports and no hosts, and its network policies are narrower. A deploy of those files would undo that. So only
somebody who brings files to `howbectl stack deploy` can end the isolation. A redeploy, a rollback and a
change in the web page are refused.
"""

from __future__ import annotations

from h9s._pb.stack_history_pb2 import StackRevision
from h9s.client.reporter import Reporter
from h9s.compose.stored.source import StoredSource
from h9s.errors import RefusedError
from h9s.stacks.deploying.request import DeployRequest
from h9s.stacks.members import Stack


class CopiedRevisionError(RefusedError):
    """A revision that was made for another namespace was to be deployed."""


def require_own_revision(stack: Stack, revision: StackRevision) -> None:
    """Raise CopiedRevisionError if a restore has copied the revision from another namespace."""
    if revision.copied_from:
        raise CopiedRevisionError(
            f"revision {revision.number} of stack {stack.name} in namespace {stack.namespace} is a restored"
            f" copy from namespace {revision.copied_from}, and its files could take the original's ports,"
            " hosts and folders. Nothing was changed: to deploy them anyway, get them with"
            f" `howbectl stack config {stack.arguments}`, and run `howbectl stack deploy`"
        )


def check_copy(request: DeployRequest, last: StackRevision, reporter: Reporter) -> None:
    """Refuse to deploy a copy from stored files, and warn if the user's own files replace a copy.

    `last` is the stack's last revision.
    """
    # The web page's files have this source too.
    if isinstance(request.source, StoredSource):
        require_own_revision(request.stack, request.basis or last)
    elif last.copied_from:
        reporter.warn(
            f"stack {request.stack.name} is a restored copy from namespace {last.copied_from}: this deploy"
            " gives it the ports, hosts, folders and networks that the files ask for"
        )
