"""What a caller passes to `deploy`, and what it gets back."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Protocol, TypeVar

from h9s._pb.docker_view_pb2 import StackOptions
from h9s._pb.snapshot_groups_pb2 import GroupRestore
from h9s._pb.stack_history_pb2 import GitOrigin, RevisionContent, StackHistory, StackRevision
from h9s.api.managed_fields.steps import Step
from h9s.api.stacks.stack_history import DEPLOY, REDEPLOY, ROLL_BACK
from h9s.client.reporter import Reporter
from h9s.compose import Build, Conversion, Folder, Project
from h9s.compose.files import Source
from h9s.errors import RefusedError
from h9s.stacks.members import Stack
from h9s.stacks.updating.data_rollback import DataRollback

R = TypeVar("R")


@dataclass(frozen=True)
class Rollback:
    """Brings back an earlier revision, with its files, variables, options and images."""

    revision: StackRevision
    #: The names that its Secrets had, so that the pods become exactly what they were.
    secret_names: Mapping[str, str]
    #: Set if the data goes back too.
    data: DataRollback | None = None


@dataclass(frozen=True)
class Redeploy:
    """Converts the files of the last revision again, and keeps its images."""

    revision: StackRevision
    #: Also replace what was changed since that revision.
    force: bool


@dataclass(frozen=True)
class DeployRequest:
    """What to deploy, and how.

    The files are new ones, unless `rollback` or `redeploy` is set. Never both are.
    """

    stack: Stack
    project: Project
    #: The source that the project was read from.
    source: Source = field(default_factory=Source)
    #: The options that were given. They go on top of those that the stack remembers.
    options: StackOptions = field(default_factory=StackOptions)
    #: The images to build. If the caller has no builder, these services keep the image that they have.
    builds: Sequence[Build] = ()
    #: By service: the images that run in place of those in the files.
    images: Mapping[str, str] = field(default_factory=dict)
    #: The caller is `stack import`, which fills the claims by itself.
    is_import: bool = False
    #: Check everything, and change nothing.
    dry_run: bool = False
    #: Remove the services that the files do not have.
    prune: bool = False
    #: Let services lose volumes that the files no longer mount.
    unmount_volumes: bool = False
    #: Create new volumes empty, even if a node's Docker has the project's volumes with data.
    start_empty: bool = False
    #: The full ids or the names of Docker's containers that the caller stops for good before the stack
    #: starts. The deploy neither refuses nor warns because of them.
    replaced_containers: Collection[str] = ()
    #: Ask the registries which images the tags stand for now.
    pull: bool = False
    #: Refuse if one of the stack's objects has changed since this revision of the cluster's store.
    if_store_revision: int | None = None
    #: Refuse unless this is the stack's last revision. With 0, the stack must have none.
    if_stack_revision: int | None = None
    #: The new files are stored ones with a small change, so the user has not seen all of them.
    amends_stored_files: bool = False
    #: Convert as if a Traefik ran, because the caller is about to deploy one.
    expects_proxy: bool = False
    #: How long a pod that takes a folder's files may need to start, in seconds. 0 means no limit.
    transfer_timeout: float = 180.0
    #: How long the steps before the commit may wait for images and volumes, in seconds. 0 means no limit.
    update_timeout: float = 0.0
    #: Rehearse the update, even if its files do not ask for that.
    rehearse: bool = False
    #: Stop after the rehearsal, and change nothing.
    rehearse_only: bool = False

    #: Where the files come from, for the history: a commit, or the name of a folder.
    git: GitOrigin | None = None
    folder: str = ""
    rollback: Rollback | None = None
    redeploy: Redeploy | None = None

    @property
    def action(self) -> str:
        """What the history calls this deploy."""
        if self.rollback is not None:
            return ROLL_BACK
        return DEPLOY if self.redeploy is None else REDEPLOY

    @property
    def basis(self) -> StackRevision | None:
        """The revision whose files and images a rollback or a redeploy uses."""
        stored = self.rollback or self.redeploy
        return stored.revision if stored else None

    @property
    def makes_rehearsals_the_rule(self) -> bool:
        """Whether the new revision asks for rehearsals, whatever its files say. A sync's option does that,
        and a rollback or a redeploy keeps it."""
        if self.basis is not None:
            return self.basis.update_policy.rehearse
        return self.rehearse and self.git is not None

    @property
    def has_unseen_files(self) -> bool:
        """Whether the files come from the cluster, where others can have changed them."""
        return self.basis is not None or self.amends_stored_files


class OvertakenError(RefusedError):
    """Another deploy of the stack has finished since this one began."""

    def __init__(self, stack: Stack) -> None:
        super().__init__(f"others are deploying stack {stack.name} too: try again")


class Compute(Protocol):
    """Runs pure work that can take seconds. A server does that in another process, within limits."""

    def __call__(self, work: Callable[[], R], /) -> Awaitable[R]: ...


async def compute_here(work: Callable[[], R], /) -> R:
    """Run the work at once, in this process."""
    return work()


class Builder(Protocol):
    """Builds images on the caller's machine, and hands them to the nodes."""

    async def require_permission(self, builds: Sequence[Build]) -> None:
        """Raise H9sError before a long build if its result could not be handed out."""

    async def build(self, builds: Sequence[Build]) -> dict[str, str]:
        """Build the images, and return the name that each service's image will have in the cluster."""

    async def load(self) -> None:
        """Hand those of the built images to the nodes that the cluster lacks."""


@dataclass(frozen=True)
class Caller:
    """What differs between howbectl, the gateway and a sync. None of it changes the objects."""

    reporter: Reporter
    #: For work on the user's files.
    compute_files: Compute = compute_here
    #: For work on the converted objects.
    compute_objects: Compute = compute_here
    builder: Builder | None = None
    #: Held while files are pushed to volumes. A server limits with it how many deploys do so at once.
    push_limit: AbstractAsyncContextManager[object] = field(default_factory=nullcontext)


@dataclass(frozen=True)
class DeployResult:
    """What a deploy has done, or in a dry run would do."""

    #: For each object, with the object as the cluster stores it. The history is not among them.
    steps: Sequence[Step]
    conversion: Conversion
    #: The services that stay although the files do not have them.
    orphans: Sequence[str]
    #: Remarks about the machines that host folders tie services to.
    notes: Sequence[str]
    #: The mounted folders that differ from what their volumes once got, each with a sentence that says so.
    changed_folders: Sequence[tuple[Folder, str]]
    #: The claims that existed before the deploy, or that it has created to fill them.
    known_claims: frozenset[str]
    #: The files and variables that were deployed.
    content: RevisionContent
    #: The history after the deploy, or None if the deploy could not be stored in it.
    history: StackHistory | None
    has_new_revision: bool
    #: Whether any of the stack's objects is written or deleted.
    has_changes: bool
    #: For a rollback with data: the restore that the cluster carries out now.
    restore: GroupRestore | None = None

    @property
    def revision(self) -> StackRevision | None:
        """The stack's revision after the deploy."""
        return self.history.revisions[-1] if self.history else None
