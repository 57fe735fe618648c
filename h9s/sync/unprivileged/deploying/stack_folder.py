"""Deploys the stack of one folder with `deploy`, as howbectl does. Everything here raises H9sError.

- The files are read and converted in forks, within the run's budget.
- Nobody waits for the services to come up.
- Services are not pruned if one of them owns data.
- A changed folder overwrites its volume only if the option `overwrite` names it.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import TypeVar

from h9s import compose
from h9s._pb.docker_view_pb2 import StackOptions
from h9s._pb.stack_history_pb2 import GitOrigin
from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.rules import load_all_rules
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.compose import files
from h9s.compose.conversion.hosts import has_routes
from h9s.compose.conversion.traefik.proxy import find_proxy
from h9s.compose.stored.editing import new_content
from h9s.compose.stored.source import read_stored
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, H9sError, RefusedError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.lost_variables import LostVariablesError
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult
from h9s.stacks.installation.search import data_folders
from h9s.stacks.members import WORKLOAD_KINDS, Stack, plain_name, service_of
from h9s.sync.unprivileged.deploying.deployed_entries import deployed_entry
from h9s.sync.unprivileged.deploying.owned_data import OwnedData
from h9s.sync.unprivileged.reading.checkout import names_around
from h9s.sync.unprivileged.reading.folder_files import read_project
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.transfers.transfer import Transfer

R = TypeVar("R")

#: How long the pod that takes a folder's files may need to start.
_TRANSFER_SECONDS = 180.0
#: With these files, people keep an empty folder in Git.
_EMPTY_FOLDER_MARKERS = {".gitkeep", ".keep", ".gitignore"}
#: A stack with the keys that most stacks have.
_SAMPLE = """
services:
  a: {image: a, command: a, ports: ['80:80'], volumes: [/a], environment: [A=a], env_file: a.env}
"""


@dataclass(frozen=True)
class DeployedStack:
    """What a deploy has left in the cluster."""

    objects: Sequence[SyncObject]
    #: The number of the stack's revision, or 0 if the deploy could not be stored in its history.
    revision: int
    #: The services that the files do not have: those that stay, and those that were removed.
    orphan_services: Sequence[str]
    pruned_services: Sequence[str]
    #: The mounts whose files still have to be written to their volumes.
    to_overwrite: Sequence[compose.Folder]


class StackFolder:
    """The project of a folder with a Compose file. `git` is what its revisions say about their origin."""

    def __init__(self, folder: Folder, source: FolderSource, git: GitOrigin) -> None:
        self._folder = folder
        self._source = source
        self._reporter = source.reporter
        self._caller = Caller(source.reporter, compute_files=self._compute)
        self._git = git
        _load_converter()
        project, has_proxy = source.compute(partial(_read_stack, folder, source))
        self.project = project
        #: Whether it has a Traefik that runs as it is.
        self.has_proxy = has_proxy
        self.has_routes = has_routes(project)
        #: For a plan: another folder brings a Traefik that may not run yet.
        self.expects_proxy = False
        self.stack = Stack(project.name, folder.options.namespace or plain_name(project.name))
        self.entry = syncs.stack_entry(self.stack.namespace, self.stack.name)
        #: What no other folder may deploy or prune.
        self.wanted = [self.entry]
        #: The names of the files that it includes, and of the folders that it mounts.
        self.parts = sorted(source.name(path) for path in {*project.included, *data_folders(project)})
        self.checkout_root = source.checkout.root

    def is_stack_of(self, record: SyncFolder) -> bool:
        """Return whether the record has this stack already."""
        return syncs.identity(record.stack) == syncs.identity(self.entry)

    async def preview(self, client: Client, *, prune: bool) -> list[Step]:
        """Return what `deploy` would do.

        A lost variable is only a warning here, because a stack may be taken over without a deploy.
        """
        request = replace(await self._request(client, prune=prune), dry_run=True)
        try:
            result = await deploy(client, request, self._caller)
        except LostVariablesError as error:
            self._reporter.warn(missing_values_error(error.names).message)
            without_check = replace(self.project, missed=self.project.missed.difference(error.names))
            result = await deploy(client, replace(request, project=without_check), self._caller)
        for mount in self._mounts_to_overwrite(result):
            self._reporter.warn(
                f"{mount.path} overwrites the files of volume {mount.claim}, whose services are restarted for"
                " this"
            )
        self._finish_warnings(result)
        return list(result.steps)

    async def deploy(self, client: Client, *, prune: bool, if_revision: int | None) -> DeployedStack:
        """Write the stack. With `if_revision`, refuse unless that is still its last revision."""
        request = replace(await self._request(client, prune=prune), if_stack_revision=if_revision)
        try:
            result = await deploy(client, request, self._caller)
        except LostVariablesError as error:
            raise missing_values_error(error.names) from error
        to_overwrite = self._mounts_to_overwrite(result)
        for note in result.notes:
            self._reporter.warn(note)
        objects = [step.message for step in result.steps if step.action is not Action.PRUNE]
        entries = [deployed_entry(each, self._reporter) for each in objects]
        self._finish_warnings(result)

        workloads = [step.message for step in result.steps if isinstance(step.message, WORKLOAD_KINDS)]
        pruned = {service_of(each) for each in workloads} - {service_of(each) for each in objects}
        return DeployedStack(
            objects=entries,
            revision=result.revision.number if result.revision else 0,
            orphan_services=result.orphans,
            pruned_services=sorted(pruned),
            to_overwrite=to_overwrite,
        )

    async def overwrite(self, client: Client, mounts: Sequence[compose.Folder]) -> None:
        """Write the files of these mounts to their volumes. That stops the services that use them."""
        for mount in mounts:
            transfer = Transfer(client, self.stack.namespace, mount.claim, _TRANSFER_SECONDS, self._reporter)
            try:
                await transfer.push(mount.path)
            except H9sError as error:
                raise CommandError(
                    f"the stack is updated, but {mount.path} has not reached its volume: {error.message}. "
                    "Each attempt stops its services, so only `howbectl sync now` or a new commit retries it"
                ) from error

    async def _request(self, client: Client, *, prune: bool) -> DeployRequest:
        options = self._folder.options
        # A path that leads outside must fail the folder before anything is written.
        self._overwritten_paths()
        return DeployRequest(
            self.stack,
            self.project,
            self._source,
            options=StackOptions(
                docker_socket=options.docker_socket,
                routing=options.routing,
                shared_networks=_joined(options.share_networks),
                harmless_middlewares=_joined(options.harmless_middlewares),
            ),
            prune=prune and await self._may_prune_services(client),
            unmount_volumes=options.unmount_volumes,
            start_empty=options.start_empty,
            rehearse=options.rehearse,
            expects_proxy=self.expects_proxy,
            transfer_timeout=_TRANSFER_SECONDS,
            git=self._git,
            folder=self._folder.directory.name,
        )

    async def _compute(self, work: Callable[[], R], /) -> R:
        return self._source.compute(work)

    async def _may_prune_services(self, client: Client) -> bool:
        """If not, they stay as orphans, and pruning says why in the folder's record."""
        in_files = {*self.project.services, *self.project.inactive}
        return not await OwnedData(client).obstacle_to_services(self.stack, lambda name: name not in in_files)

    def _overwritten_paths(self) -> set[Path]:
        folder = self._folder
        return {Path(files.admitted(folder.directory / name)) for name in folder.options.overwrite}

    def _mounts_to_overwrite(self, result: DeployResult) -> list[compose.Folder]:
        """Return the changed mounts that the options name. Warn of the other changed ones."""
        chosen = self._overwritten_paths()
        mounts = []
        for mount, fact in result.changed_folders:
            if not mount.is_file and _is_kept_empty(mount.path):
                continue
            if mount.path in chosen:
                mounts.append(mount)
            else:
                self._reporter.warn(f"{fact}: to send it, list it under `overwrite` in {syncs.OPTIONS_FILE}")
        for path in sorted(chosen - {mount.path for mount in result.conversion.folders}):
            self._reporter.warn(f"overwrite: {path} is not a writable mount of this stack")
        return mounts

    def _finish_warnings(self, result: DeployResult) -> None:
        self._warn_of_unused_files()
        # A record has room for only some warnings, so the harmless ones come last.
        harmless = set(result.conversion.notes)
        self._reporter.warnings.sort(key=lambda warning: warning in harmless)

    def _warn_of_unused_files(self) -> None:
        """Warn of manifests and encrypted files beside the Compose file that the deploy has not read."""
        source = self._source
        for file in self._folder.files:
            name = source.name(file)
            if not source.found.inputs.isdisjoint([name, *names_around(name)]):
                continue
            if file in self._folder.manifests:
                self._reporter.warn(f"{file} is not applied: manifests need a folder without a Compose file")
            elif syncs.SOPS_MARK in source.checkout.rough_text(file):
                self._reporter.warn(
                    f"nothing reads {file}: for ${{VARIABLES}}, list it under `env-file` in"
                    f" {syncs.OPTIONS_FILE}"
                )


def missing_values_error(names: Sequence[str]) -> RefusedError:
    """Return the refusal of a commit that lacks the values of these variables."""
    return RefusedError(
        f"the running stack would get no value for {listed(names)}: commit a value in .env, or use "
        f"${{{names[0]}:-}} if it may be empty"
    )


@cache
def _load_converter() -> None:
    """Convert a sample, so that each fork finds the modules and the schemas loaded."""
    # Other stacks have objects of further kinds.
    load_all_rules()
    content = new_content(_SAMPLE)
    content.files["a.env"].content = b"B=b"
    project, source = read_stored(content, "a", prefix="sample")
    convert_stack(Stack("a", "a"), project, compose.Deployed(), source=source)


def _read_stack(folder: Folder, source: FolderSource) -> tuple[compose.Project, bool]:
    """Return the folder's project, and whether it has a Traefik that runs as it is."""
    project = read_project(folder, source)
    if not folder.options.docker_socket:
        return project, False
    return project, bool(find_proxy(project, has_routers=False, is_assumed=True).names)


def _joined(names: Sequence[str] | None) -> str | None:
    return None if names is None else ",".join(names)


def _is_kept_empty(folder: Path) -> bool:
    for _, path, status in files.walk(folder):
        if not stat.S_ISDIR(status.st_mode) and path.name not in _EMPTY_FOLDER_MARKERS:
            return False
    return True
