"""Brings the cluster to one commit: decides which folders are due, deploys them in order, and prunes."""

from __future__ import annotations

import asyncio
import copy
import hashlib
import os
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncRequest, SyncStatus
from h9s.api import syncs
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.syncs import identity
from h9s.cli.errors import print_warning
from h9s.cli.resources.synced import entry_of
from h9s.cli.session import Session
from h9s.client.client import Client
from h9s.clock import system_random
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError, InvalidError, RefusedError
from h9s.stacks.members import Stack
from h9s.sync import sops
from h9s.sync.checkout import Checkout
from h9s.sync.deploys import StackFolder
from h9s.sync.folders import Folder, Search
from h9s.sync.git import Repository
from h9s.sync.pruning import prune
from h9s.sync.work import Work, keep_orphans, owned, release, stops_pods

MAX_OBJECTS = 5000
#: For the warnings of all folders together. A status has room for about a megabyte.
_TEXT_CHARACTERS = 200_000
#: Deploys check ports against each other, so the next one starts early only if one waits this long.
_PATIENCE_SECONDS = 5.0
_REPORT_SECONDS = 3.0
#: Long enough for the election of a leader on busy machines.
_REQUEST_SECONDS = 30.0


def run(
    repository: Repository, order: Mapping[str, Any], keys: Mapping[str, str], report: Callable[[str], object]
) -> None:
    """Carry out the coordinator's order for a fetched commit. `report` returns when a status is stored.
    Raises H9sError."""
    sync, *others = (Sync.FromString(bytes.fromhex(each)) for each in order["syncs"])
    ca, certificate, key = (each.encode() for each in order["credential"])
    config = ClientConfig(tuple(order["servers"]), ca, certificate, key, id_token=lambda: order["token"])
    checkout = Checkout(repository.root, repository.check_out(), keys.get(syncs.AGE_KEY, ""), system_random())
    # Messages name files relative to the current folder.
    os.chdir(checkout.root)
    status, spec = sync.status, sync.spec
    source = " ".join((spec.url, spec.branch, spec.path)).strip()
    if spec.prune and status.commit and not status.pruning_stopped:
        status.pruning_stopped = _doubt(repository, status, source)
    if status.commit != repository.commit:
        del status.pruned[:]
    status.commit, status.source = repository.commit, source

    def session(namespace: str) -> Session:
        opened = Session(config=replace(config, namespace=namespace or "default"))
        opened.request_timeout = _REQUEST_SECONDS
        return opened

    Run(sync, others, checkout, session, lambda status: report(status.SerializeToString().hex())).finish()


def _doubt(repository: Repository, status: SyncStatus, source: str) -> str:
    """Return why what this commit lacks may not have been removed on purpose."""
    if source != status.source:
        return "the sync's URL, branch or path was changed"
    try:
        is_continued = repository.continues(status.commit)
    except RefusedError as error:
        return f"the branch's history could not be read ({error.message})"
    return (
        ""
        if is_continued
        else f"the branch was rewritten, and no longer has commit {syncs.short(status.commit)}"
    )


class Run:
    """`sync` has the commit in its status, and the folders as the last run has left them."""

    def __init__(
        self,
        sync: Sync,
        others: Sequence[Sync],
        checkout: Checkout,
        session: Callable[[str], Session],
        report: Callable[[SyncStatus], object],
    ) -> None:
        self._sync, self._checkout, self._session, self._send = sync, checkout, session, report
        self._spec, self._status = sync.spec, copy.deepcopy(sync.status)
        self._request = (
            self._spec.request if self._spec.request.number != sync.status.answered_request else SyncRequest()
        )
        self._before = {each.path: each for each in sync.status.folders}
        self._entries = copy.deepcopy(self._before)
        #: The folders of other syncs, by what messages call them.
        self._foreign = {
            f"{each.path} of sync {it.metadata.name}": each for it in others for each in it.status.folders
        }
        self._has_pruned = False
        self._works: list[Work] = []
        self._reported_at = 0.0

    def finish(self) -> None:
        """Raises H9sError if the commit as a whole cannot be used."""
        status = self._status
        applied = {
            name
            for each in self._before.values()
            if each.objects and not each.HasField("stack")
            for name in each.inputs
        }
        search = Search(self._checkout, self._spec.path, self._spec.namespace, applied)
        if all(each.skipped for each in search.folders):
            status.pruning_stopped = f"commit {syncs.short(status.commit)} was empty" * self._spec.prune
            self._report()
            skipped = "".join(f"; {each.path} is skipped: {each.skipped}" for each in search.folders[:3])
            raise RefusedError(f"it has no Compose file and no manifest, so nothing was changed{skipped}")
        status.error = ""
        status.warnings[:] = [each[:500].encode(errors="replace").decode() for each in search.warnings[:20]]
        if self._request.confirm_prune:
            status.pruning_stopped = ""
        due = self._choose(search.folders)
        self._report()
        # A folder may need what another one creates or gives up, so there are rounds while any gets on.
        with asyncio.Runner() as runner:
            while self._session("").run(partial(self._round, due), runner) and not self._spec.plan_only:
                if not (
                    due := [each for each in due if each.entry.state == syncs.FAILED and not each.is_slow]
                ):
                    break
                for work in due:
                    self._read(work)
        if not any(
            it.orphans or it.orphan_services or (it.state in (syncs.FAILED, syncs.SKIPPED) and it.objects)
            for it in self._entries.values()
        ):
            status.pruning_stopped = ""
        self._try_key()
        self._report()

    def _try_key(self) -> None:
        """A wrong age key must not stay unnoticed until a commit changes an encrypted folder."""
        checkout = self._checkout
        if (digest := hashlib.sha256(checkout.age_key.encode()).hexdigest()[:16]) == self._status.tried_key:
            return
        try:
            for name in sorted(
                {name for it in self._entries.values() if it.state == syncs.SYNCED for name in it.inputs}
            ):
                file = checkout.root / checkout.resolve(checkout.root / name)
                if file.is_file() and sops.is_encrypted(stored := file.read_bytes()):
                    checkout.decrypt(file, stored)
            self._status.tried_key = digest
        except InvalidError as error:
            self._status.warnings.append(f"the next deploy of its folder will fail: {error.message}")

    def _note_pruned(self, what: str) -> None:
        self._has_pruned = True
        self._status.pruned[:] = [*self._status.pruned[-199:], what]

    @property
    def _prunes(self) -> bool:
        return self._spec.prune and not self._status.pruning_stopped

    def _choose(self, folders: Sequence[Folder]) -> list[Work]:
        """Read the folders that are due, and return them in the order in which they are deployed."""
        self._release_missing(folders)
        news = set()
        for folder in folders:
            entry = self._entries.setdefault(folder.path, SyncFolder(path=folder.path))
            is_asked = folder.path in self._request.redeploy or (
                self._prunes and bool(entry.orphan_services) and entry.state == syncs.SYNCED
            )
            if (
                is_asked
                or entry.state in (syncs.PENDING, syncs.PLANNED, syncs.SKIPPED, syncs.ORPHANED)
                or entry.fingerprint != folder.fingerprint(self._checkout, entry.inputs)
            ):
                entry.state, entry.message, entry.commit = syncs.PENDING, "", self._status.commit
                news.add(folder.path)
            elif entry.state != syncs.FAILED:
                continue
            self._works.append(work := Work(folder, entry, self._checkout, _TEXT_CHARACTERS // len(folders)))
            if not folder.skipped:
                self._read(work)
        inputs = {name for it in self._entries.values() for name in it.inputs}.union(
            *(it.inputs for it in self._works)
        )
        unread = [
            it
            for it in self._works
            if it.entry.state == syncs.FAILED and not it.content and "include" in it.words
        ]
        for work, why in [
            (each, each.folder.skipped or self._whole_of(each, unread)) for each in self._works
        ]:
            if why:
                work.end(syncs.SKIPPED, why)
                self._works.remove(work)
                is_used = work.folder.unnamed and inputs.issuperset(
                    map(self._checkout.name, work.folder.unnamed)
                )
                if is_used and not (work.entry.objects or work.entry.orphans):
                    del self._entries[work.folder.path]

        def rank(work: Work) -> tuple[bool, ...]:
            """Manifests bring namespaces and Secrets, and stacks are converted for the proxy that runs."""
            options = work.folder.options
            return (
                work.folder.path not in news,
                work.folder.is_stack,
                not work.is_proxy,
                not options.docker_socket,
                not options.share_networks,
            )

        return sorted(self._works, key=rank)

    def _release_missing(self, folders: Sequence[Folder]) -> None:
        skipped = {Path(each.path): each.skipped for each in folders if each.skipped and not each.unnamed}
        for path in self._entries.keys() - {each.path for each in folders}:
            entry = self._entries[path]
            if entry.objects and (why := next(filter(None, map(skipped.get, Path(path).parents)), "")):
                entry.state, entry.message = syncs.SKIPPED, why
            elif entry.state != syncs.ORPHANED:
                release(entry)
                self._entries[path] = SyncFolder(
                    path=path, state=syncs.ORPHANED, commit=self._status.commit, orphans=entry.orphans
                )

    def _read(self, work: Work) -> None:
        work.read(syncs.origin(self._sync, self._status.commit), self._session(work.folder.options.namespace))

    def _whole_of(self, work: Work, unread: Sequence[Work]) -> str:
        """Return why a folder is only a part of another stack. `unread`: stacks that may include it."""
        folder, entry = work.folder, work.entry
        if entry.objects or folder.options.name or folder.path in self._request.redeploy:
            return ""
        names = set(map(self._checkout.name, (*folder.files, folder.directory, *folder.directory.parents)))
        for other in self._entries.values():
            if other is not entry and not names.isdisjoint(other.parts):
                entry.part_of = other.path
                return f"the stack in {other.path} includes or mounts it"
        if entry.part_of:
            # People turn an application off by removing its `include`.
            return (
                f"it was a part of the stack in {entry.part_of}: a `name` in {syncs.OPTIONS_FILE} deploys it"
                " by itself"
            )
        files = [each for each in folder.files if "compose" in each.name]
        for broken in (each for each in unread if each is not work and folder.directory.name in each.words):
            if any(os.path.relpath(each, broken.folder.directory) in broken.text for each in files):
                return f"the stack in {broken.folder.path} seems to include it"
        return ""

    async def _round(self, due: Sequence[Work], client: Client) -> bool:
        """Return whether anything was deployed or pruned."""
        async with asyncio.TaskGroup() as group:
            for work in (each for each in due if each.content is not None):
                deploy = group.create_task(self._attempt(work, client))
                await asyncio.wait([deploy], timeout=_PATIENCE_SECONDS)
                work.is_slow = not deploy.done()
            if any(each.is_slow for each in due):
                self._report()
        self._has_pruned = False
        await self._prune(client)
        return self._has_pruned or any(each.entry.state != syncs.FAILED for each in due)

    async def _attempt(self, work: Work, client: Client) -> None:
        self._reported_at = self._reported_at or client.clock.monotonic()
        with work.attempt():
            await self._deploy(work, client)
        if client.clock.monotonic() - self._reported_at > _REPORT_SECONDS:
            self._report()
            self._reported_at = client.clock.monotonic()

    async def _deploy(self, work: Work, client: Client) -> None:
        content, entry = work.content, work.entry
        assert content is not None
        self._require_free(work)
        is_first = not entry.deployed_commit
        if isinstance(content, StackFolder):
            await self._check_copies(content, entry, client)
            # They may have been in a .env that has left the repository, or was never in it.
            if (lost := sorted(content.project.unset - {*entry.unset_variables})) and entry.objects:
                raise RefusedError(
                    f"the running stack would get no value for {listed(lost)}: commit that, or write"
                    f" ${{{lost[0]}:-}} if it may be empty"
                )
        if is_first and isinstance(content, StackFolder):
            proxies = (it for it in self._works if it is not work and not it.entry.objects and it.is_proxy)
            if (
                content.has_routes
                and not (content.has_proxy or work.folder.options.routing)
                and (proxy := next(proxies, None))
            ):
                if not self._spec.plan_only:
                    # It would get Ingresses, and keep them.
                    raise RefusedError(f"it waits for the proxy in {proxy.folder.path}")
                content.expects_proxy = True
        if is_first or self._spec.plan_only:
            steps = await content.preview(client, prune=self._prunes)
            held = self._held(work, steps) if is_first else ""
            if self._spec.plan_only:
                work.end(syncs.PLANNED, held, steps)
                return
            if held:
                work.own(
                    [
                        entry_of(it.before)
                        for it in steps
                        if it.before is not None and it.action is not Action.PRUNE
                    ]
                )
                work.end(syncs.DIFFERS, held, steps)
                return
        done = await content.deploy(client, prune=self._prunes)
        work.own(done.objects)
        entry.unset_variables[:] = sorted(content.project.unset) if isinstance(content, StackFolder) else ()
        for what in done.pruned:
            self._note_pruned(what)
        entry.orphan_services[:] = done.orphan_services
        entry.commit = entry.deployed_commit = self._status.commit
        work.end(syncs.SYNCED)

    async def _check_copies(self, content: StackFolder, entry: SyncFolder, client: Client) -> None:
        others = [
            it
            for it in (*self._entries.values(), *self._foreign.values())
            if it is not entry and it.stack.name
        ]
        if entry.stack != content.wanted[0]:
            await content.require_no_twin(client, [it.stack for it in others])
            if old := entry.stack.name and Stack(entry.stack.name, entry.stack.namespace).arguments:
                print_warning(
                    "this is a new stack, with new volumes. If it needs the ports of the old one, run"
                    f" `howbectl stack rm {old}`"
                )
        included = {os.path.dirname(each) for each in content.project.included} - {content.project.directory}
        for other in others if included else ():
            if str(self._checkout.root / self._spec.path / other.path) in included:
                print_warning(
                    f"it includes a file of {other.path}, which also runs as the stack {other.stack.name}"
                )

    def _require_free(self, work: Work) -> None:
        """What a folder has stays its own. Of two that want something new, the first gets it."""
        assert work.content is not None
        others = {path: it for path, it in self._entries.items() if it is not work.entry}
        if sum(len(it.objects) for it in others.values()) + len(work.content.wanted) > MAX_OBJECTS and len(
            work.content.wanted
        ) > len(work.entry.objects):
            raise RefusedError(
                f"a sync deploys at most {MAX_OBJECTS:,} objects: divide the folders among syncs with --path"
            )
        claims = {path: owned(it) for path, it in (others | self._foreign).items()}
        position = self._works.index(work)
        for index, other in enumerate(self._works):
            if other.content is not None and other is not work:
                is_earlier, has = index < position, {*map(identity, owned(other.entry))}
                claims[other.folder.path] = [
                    it for it in other.content.wanted if is_earlier or identity(it) in has
                ]
        new = {identity(it) for it in work.content.wanted if it.kind != "Namespace"} - {
            *map(identity, owned(work.entry))
        }
        for path, objects in claims.items():
            if taken := next((it for it in objects if identity(it) in new), None):
                advice = f": give one of them another `name` in {syncs.OPTIONS_FILE}" * syncs.is_stack(taken)
                raise RefusedError(f"the folder {path} deploys {syncs.title(taken)} too{advice}")

    def _held(self, work: Work, steps: Sequence[Step]) -> str:
        """Return why something that runs already is taken over without a deploy."""
        path = work.folder.path
        # A deploy that was cut off before it was recorded, or one from a folder that has been moved since.
        own = {
            syncs.origin(self._sync, it)
            for each in self._before.values()
            for it in (each.deployed_commit, each.commit * (each.state == syncs.PENDING))
        }
        stopped = [it.before.metadata for it in steps if it.before is not None and stops_pods(it)]
        names = [each.name for each in stopped if each.annotations.get(syncs.ORIGIN) not in own]
        if not names or path in self._request.redeploy or owned(work.entry):
            return ""
        command = f"howbectl sync now {self._sync.metadata.name} --redeploy {path}"
        return (
            f"a deploy would restart {listed(names)}, so it runs as it is until a commit changes the folder,"
            " or"
            f" `{command}`"
        )

    async def _prune(self, client: Client) -> None:
        everything = (*self._entries.values(), *self._foreign.values())
        wanted = {identity(each) for it in everything for each in (it.stack, *it.objects)}
        awaited = {
            (each.kind, each.name): it.folder.path
            for it in self._works
            if it.content and it.entry.state == syncs.FAILED
            for each in it.content.wanted
        }
        unread = [it for it in self._works if it.content is None and not it.entry.HasField("stack")]
        general = (
            "pruning is off"
            if not self._spec.prune
            else "pruning has stopped"
            if not self._prunes
            else "this is a plan" * self._spec.plan_only
        )
        for entry in list(self._entries.values()):
            reasons, kept = defaultdict(list), []
            for orphan in (each for each in entry.orphans if identity(each) not in wanted):
                heir = awaited.get((orphan.kind, orphan.name)) or next(
                    (it.folder.path for it in unread if it.folder.problem or orphan.name in it.words), ""
                )
                try:
                    why = await prune(
                        client,
                        orphan,
                        wanted,
                        general or (heir and f"it may have moved to {heir}"),
                        self._sync.metadata.name,
                        self._note_pruned,
                    )
                except H9sError as error:
                    why = error.message
                if why:
                    reasons[why].append(syncs.title(orphan, with_namespace=True))
                    kept.append(identity(orphan))
            if entry.orphan_services:
                reasons[general].extend(f"service {it}" for it in entry.orphan_services)
            keep_orphans(entry, kept)
            if entry.state in (syncs.SYNCED, syncs.ORPHANED):
                entry.message = "; ".join(
                    f"the repository no longer has {listed(it)}; {why}" for why, it in reasons.items()
                )[:1000]
            if entry.state == syncs.ORPHANED and not kept:
                del self._entries[entry.path]

    def _report(self) -> None:
        del self._status.folders[:]
        self._status.folders.extend(self._entries[path] for path in sorted(self._entries))
        self._send(self._status)
