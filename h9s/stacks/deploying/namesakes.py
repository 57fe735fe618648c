"""Keeps a project from replacing another stack only because their folders have the same name. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb.stack_history_pb2 import RevisionService
from h9s.compose.stored.source import StoredSource
from h9s.errors import RefusedError
from h9s.stacks.deploying.preparing import Wanted
from h9s.stacks.deploying.recording import Before
from h9s.stacks.deploying.request import DeployRequest
from h9s.stacks.history.revisions import services_of
from h9s.syntax.image_names import parse_reference


def require_same_project(request: DeployRequest, wanted: Wanted, before: Before) -> None:
    """Raise RefusedError if all of this is true:

    1. Nobody has named the stack, so it has the name of its folder.
    2. Its last revision came from another folder.
    3. None of its services would keep its image, in whichever version.
    """
    project, stack = request.project, request.stack
    # The gateway and syncs have rules of their own.
    is_from_own_folder = request.git is None and not isinstance(request.source, StoredSource)
    if project.is_named or not is_from_own_folder or before.content is None:
        return
    if before.content.directory == wanted.converted.content.directory:
        return
    last = before.history.revisions[-1]
    if _programs(last.services).isdisjoint(_programs(services_of(wanted.objects, ()))):
        raise RefusedError(
            f"there is a stack {stack.name} already, which {last.author} has deployed from another folder"
            " and with other images. Nothing was changed. To deploy these files as a new stack, run"
            " `howbectl stack deploy NAME`. To replace that stack and use its volumes, run `howbectl stack"
            f" deploy {stack.arguments}`"
        )


def _programs(services: Mapping[str, RevisionService]) -> set[tuple[str, str]]:
    """Return each service with the repository of its image."""
    return {(name, parse_reference(each.image)[1]) for name, each in services.items()}
