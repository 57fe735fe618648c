"""Reads one folder, and deploys its stack or applies its manifests. Everything here raises H9sError."""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import TypeVar

from h9s import compose
from h9s._pb.docker_view_pb2 import StackOptions
from h9s._pb.stack_history_pb2 import GitOrigin
from h9s._pb.sync_pb2 import SyncObject
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.ownership import ApplyOptions
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.manifests.text_encoding import decode
from h9s.api.objects import object_name
from h9s.api.stacks import syncs
from h9s.applying.apply import apply_manifests
from h9s.applying.manifests import parse_manifests
from h9s.client.client import Client
from h9s.client.objects.discovery import Discovery
from h9s.client.reporter import Reporter
from h9s.compose import files
from h9s.compose.conversion.hosts import has_routes
from h9s.compose.conversion.traefik.proxy import find_proxy
from h9s.compose.decrypting_source import ADVICE
from h9s.compose.reading.encrypted import move_to_secrets
from h9s.compose.stored.editing import new_content
from h9s.compose.stored.source import read_stored
from h9s.diagnosis.rules import WORKLOAD_KINDS as DIAGNOSED_KINDS
from h9s.errors import CommandError, H9sError, InvalidError
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.request import Caller, DeployRequest, DeployResult
from h9s.stacks.installation.search import data_folders
from h9s.stacks.members import WORKLOAD_KINDS, Stack, plain_name, service_of
from h9s.stacks.synced_objects import digest_of, entry_of
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.owned_data import OwnedData
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.encrypted_manifests import checked_manifests
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.transfers.transfer import Transfer

R = TypeVar("R")

#: How long the pod that takes a folder's files may need to start.
_TRANSFER_SECONDS = 180.0
_MAX_MANIFEST_BYTES = 16 * 2**20
#: With these, people keep an empty folder in Git.
_MARKERS = {".gitkeep", ".keep", ".gitignore"}


@dataclass(frozen=True)
class Deployed:
    """The objects of a folder as they are stored, and the services that its stack has beyond them."""

    objects: Sequence[SyncObject]
    orphan_services: Sequence[str] = ()
    pruned: Sequence[str] = ()
    #: The mounts whose files still have to be written to their volumes.
    to_overwrite: Sequence[compose.Folder] = ()


class StackFolder:
    """A folder with a Compose file. `git` is what its revisions say about their origin."""

    def __init__(self, folder: Folder, source: FolderSource, git: GitOrigin) -> None:
        self._folder, self._source, self._git = folder, source, git
        options = folder.options
        _load_converter()
        project, self.has_proxy = source.compute(partial(_read_stack, folder, source))
        self.project = project
        self.stack = Stack(project.name, options.namespace or plain_name(project.name))
        #: What no other folder may deploy or prune.
        self.wanted = [syncs.stack_entry(self.stack.namespace, self.stack.name)]
        self.parts = sorted(map(source.checkout.name, {*project.included, *data_folders(project)}))
        self.has_routes = has_routes(project)
        #: For a plan: another folder brings a Traefik that may not run yet.
        self.expects_proxy = False

    async def preview(self, client: Client, *, prune: bool) -> list[Step]:
        """Return what `deploy` would do."""
        result, overwritten = await self._deploy(client, prune=prune, dry_run=True)
        for each in overwritten:
            self._source.reporter.warn(
                f"{each.path} overwrites the files of volume {each.claim}, whose services are restarted for "
                "this"
            )
        return list(result.steps)

    async def deploy(self, client: Client, *, prune: bool) -> Deployed:
        """Write the stack, and do not wait for its services."""
        result, overwritten = await self._deploy(client, prune=prune, dry_run=False)
        for note in result.notes:
            self._source.reporter.warn(note)
        objects = [step.message for step in result.steps if step.action is not Action.PRUNE]
        services = {
            service_of(step.message) for step in result.steps if isinstance(step.message, WORKLOAD_KINDS)
        }
        gone = services - {service_of(each) for each in objects}
        return Deployed(
            [_recorded(each, self._source.reporter) for each in objects],
            result.orphans,
            [f"service {it} of stack {self.stack.name}" for it in sorted(gone)],
            overwritten,
        )

    async def overwrite(self, client: Client, mounts: Sequence[compose.Folder]) -> None:
        """Write their files to their volumes. That stops the services that use these."""
        for each in mounts:
            transfer = Transfer(
                client, self.stack.namespace, each.claim, _TRANSFER_SECONDS, self._source.reporter
            )
            try:
                await transfer.push(each.path)
            except H9sError as error:
                raise CommandError(
                    f"the stack is updated, but {each.path} has not reached its volume: {error.message}. "
                    "Each attempt stops its services, so only `howbectl sync now` or a new commit retries it"
                ) from error

    async def _deploy(
        self, client: Client, *, prune: bool, dry_run: bool
    ) -> tuple[DeployResult, list[compose.Folder]]:
        """Return the result, and the mounts whose volumes are to get the repository's files again."""
        options, source = self._folder.options, self._source
        staying = {*self.project.services, *self.project.inactive}
        if prune and await OwnedData(client).obstacle_to_services(
            self.stack, lambda name: name not in staying
        ):
            # They stay as orphans, and the folder's status says why.
            prune = False
        chosen = {Path(files.admitted(self._folder.directory / each)) for each in options.overwrite}
        request = DeployRequest(
            self.stack,
            self.project,
            source,
            options=StackOptions(
                docker_socket=options.docker_socket,
                routing=options.routing,
                shared_networks=_joined(options.share_networks),
                harmless_middlewares=_joined(options.harmless_middlewares),
            ),
            dry_run=dry_run,
            prune=prune,
            unmount_volumes=options.unmount_volumes,
            expects_proxy=self.expects_proxy,
            transfer_timeout=_TRANSFER_SECONDS,
            git=self._git,
            folder=self._folder.directory.name,
        )

        async def compute(work: Callable[[], R], /) -> R:
            return source.compute(work)

        result = await deploy(client, request, Caller(source.reporter, compute_files=compute))
        overwritten = []
        for folder, fact in result.changed_folders:
            if not folder.is_file and _is_kept_empty(folder.path):
                continue
            if folder.path in chosen:
                overwritten.append(folder)
            else:
                source.reporter.warn(f"{fact}: to send it, list it under `overwrite` in {syncs.OPTIONS_FILE}")
        for path in sorted(chosen - {each.path for each in result.conversion.folders}):
            source.reporter.warn(f"overwrite: {path} is not a writable mount of this stack")
        for warning in self._unused_files():
            source.reporter.warn(warning)
        # A status has room for only some warnings, so the harmless ones come last.
        notes = set(result.conversion.notes)
        source.reporter.warnings.sort(key=lambda each: each in notes)
        return result, overwritten

    def _unused_files(self) -> Iterator[str]:
        checkout = self._source.checkout
        for file in self._folder.files:
            if not self._source.found.inputs.isdisjoint(map(checkout.name, (file, *file.parents))):
                continue
            if file in self._folder.manifests:
                yield f"{file} is not applied: manifests need a folder without a Compose file"
            elif syncs.SOPS_MARK in checkout.rough_text(file):
                yield (
                    f"nothing reads {file}: for ${{VARIABLES}}, list it under `env-file` in"
                    f" {syncs.OPTIONS_FILE}"
                )


@dataclass(frozen=True)
class _Destination:
    """Where a folder's manifests go. They may name any namespace."""

    kinds: Discovery
    namespace: str
    explicit_namespace = None


class ManifestFolder:
    """A folder with manifests. `origin` marks its workloads."""

    def __init__(self, folder: Folder, source: FolderSource, origin: str, cluster: ClusterAccess) -> None:
        source.found.inputs.update(map(source.checkout.name, folder.manifests))
        compute = partial(source.compute, size=sum(map(source.checkout.size, folder.manifests)))
        texts = compute(partial(_named_texts, folder, source))
        self._reporter = source.reporter
        destination = _Destination(cluster.kinds(self._reporter), folder.options.namespace or "default")
        self._manifests = parse_manifests(texts, destination, self._reporter, compute=compute)
        for each in self._manifests:
            if not each.message.metadata.name:
                raise InvalidError(
                    f"{each.source}: a sync needs metadata.name, to find the {each.kind.kind} again"
                )
            if each.kind.built_in_name in DIAGNOSED_KINDS:
                each.document["metadata"].setdefault("annotations", {})[syncs.ORIGIN] = origin
        self.wanted = [entry_of(each.message) for each in self._manifests]

    async def preview(self, client: Client, **_: bool) -> list[Step]:
        """Return what `deploy` would do."""
        return await apply_manifests(
            client, self._manifests, ApplyOptions(client.clock.wall()), self._reporter, dry_run=True
        )

    async def deploy(self, client: Client, **_: bool) -> Deployed:
        """Apply the manifests. Pruning comes after all folders, since an object may have moved to another."""
        steps = await apply_manifests(
            client, self._manifests, ApplyOptions(client.clock.wall()), self._reporter
        )
        specs = (each.document.get("spec") for each in self._manifests)
        # An autoscaler may own the replicas that a manifest leaves out.
        return Deployed(
            [
                _recorded(
                    step.message, self._reporter, with_replicas=isinstance(spec, dict) and "replicas" in spec
                )
                for step, spec in zip(steps, specs, strict=True)
            ]
        )


@cache
def _load_converter() -> None:
    """Convert a sample, so that the process of each folder finds the modules and schemas loaded."""
    sample = "services: {a: {image: a, ports: ['80:80'], volumes: [/a], environment: [A=a]}}"
    project, _ = read_stored(new_content(sample), "a", prefix="a")
    compose.convert(project, stack="a", namespace="a")


def _joined(names: Sequence[str] | None) -> str | None:
    return None if names is None else ",".join(names)


def _read_stack(folder: Folder, source: FolderSource) -> tuple[compose.Project, bool]:
    """Return the folder's project, and whether it has a Traefik that runs as it is."""
    options, directory = folder.options, folder.directory
    environment = {"PWD": str(directory)}
    chosen = [files.admitted(directory / it) for it in options.compose_file] or compose.default_files(
        directory, environment
    )
    for file in chosen:
        if source.hidden_in(files.read_bytes(file)):
            raise InvalidError(
                f"{file} is encrypted: keep a Compose file readable, and encrypt its variables"
            )
    env_files = [files.admitted(directory / each) for each in options.env_file]
    project = compose.read_project(
        chosen, environment=environment, env_files=env_files, profiles=options.profile, name=options.name
    )
    if what := source.hidden_in(project.name):
        raise InvalidError(f"the stack's name comes from {what}, and {ADVICE}")
    move_to_secrets(project, source)
    for name, service in project.services.items():
        if "build" in service and not service.get("image"):
            raise project.places.error(
                ("services", name, "build"),
                "a sync does not build images: give the service an `image` from a registry",
            )
        if "build" in service:
            source.reporter.warn(f"a sync does not build images: service {name} runs its `image` as it is")
    has_proxy = options.docker_socket and find_proxy(project, has_routers=False, is_assumed=True).names
    return project, bool(has_proxy)


def _named_texts(folder: Folder, source: FolderSource) -> list[tuple[str, str]]:
    return [(source.checkout.name(file), text) for file in folder.manifests for text in _texts(file, source)]


def _texts(file: Path, source: FolderSource) -> list[str]:
    source.admit(file)
    name = source.checkout.name(file)
    if not source.disk.is_file(file) or source.disk.status(file).st_size > _MAX_MANIFEST_BYTES:
        raise InvalidError(f"{name} is not a file of at most {_MAX_MANIFEST_BYTES // 2**20} MiB")
    text = decode(stored := source.disk.read(file), name)
    if sops.is_encrypted(stored):
        return list(
            checked_manifests(text, source.checkout.decrypt(file, stored).decode(errors="replace"), name)
        )
    if syncs.SOPS_MARK in text:
        raise InvalidError(f"{name} has encrypted values, but has no sops metadata")
    return [text]


def _is_kept_empty(folder: Path) -> bool:
    return all(
        stat.S_ISDIR(status.st_mode) or path.name in _MARKERS for _, path, status in files.walk(folder)
    )


def _recorded(obj: ApiObject, reporter: Reporter, *, with_replicas: bool = True) -> SyncObject:
    """As after any apply, a field that the files do not mention stays, and now counts as deployed."""
    managers = {each.manager for each in obj.metadata.managed_fields if each.operation == "Update"}
    edits = sorted(it for it in managers if it.partition("-")[2].startswith(("edit", "patch", "set")))
    if edits:
        reporter.warn(f"{object_name(obj)} keeps fields that the files do not have, from {', '.join(edits)}")
    return entry_of(obj, digest_of(obj, with_replicas=with_replicas))
