"""Gives imported projects back to Docker.

1. The stacks are removed. Their volumes are kept, and are marked so that no deploy takes them for current.
2. When the last of their pods has ended, the old containers get their restart policies back, and those that
   were running are started.

Nothing is copied back, because Docker's volumes are never changed. Each step can be repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import Kind
from h9s.api.stacks.stack_volumes import GIVEN_BACK, IMPORTING
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads.pods import is_on_lost_node, is_terminal
from h9s.cli.errors import print_warning
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.waiting import waiting_for
from h9s.cli.stacks.importing.engine import Engine
from h9s.cli.stacks.importing.records import OldContainer, Phase, Record, Records
from h9s.client.objects.updates import read_merge_write
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, H9sError
from h9s.stacks.deploying.existing import read_claims
from h9s.stacks.members import WORKLOAD_KINDS, is_data, read_members, stack_of
from h9s.stacks.removal import remove_stack_in_batches
from h9s.stacks.syncs import sync_warnings
from h9s.syntax.control_characters import printable
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client

_POLL_SECONDS = 0.2


def projects_to_undo(
    records: Mapping[str, Record], named: Sequence[str], leave: Collection[str]
) -> list[str]:
    """Return the projects that go back, in the order in which to start them. Raises CommandError."""
    for name in (*named, *leave):
        if name not in records:
            raise CommandError(f"no project {name} was imported from this machine{suggestion(name, records)}")
    chosen = set(named or records).difference(leave)
    if not chosen:
        raise CommandError("no project was imported from this machine")
    ordered: list[str] = []
    for name in sorted(chosen):
        group = [each for each in records[name].group if each in records]
        if unasked := [each for each in group if each not in chosen and each not in leave]:
            raise CommandError(
                f"{name} has moved together with {listed(unasked)}, and they would no longer reach each"
                f" other. Add {' '.join(unasked)} to the command, or --leave {','.join(unasked)}"
            )
        ordered += [each for each in group if each in chosen and each not in ordered]
    return ordered


@dataclass(frozen=True)
class WayBack:
    """The way back to Docker. Its methods raise H9sError."""

    client: Client
    engine: Engine
    records: Records
    custom_kinds: Sequence[Kind]
    #: How long the pods may take to end, in seconds. 0 means no limit.
    timeout: float

    async def describe(self, project: str, *, is_named: bool) -> list[str]:
        """Return what going back does to a project and its data. Raises CommandError if it cannot go back, or
        if there is little to go back to and the user has not named it."""
        record = self.records.by_project[project]
        lines = []
        if record.phase is not Phase.STOPPING:
            members = await read_members(self.client, record.deployed, WORKLOAD_KINDS)
            if synced := await sync_warnings(
                self.client, record.deployed, members, "deploys the stack again"
            ):
                raise CommandError(f"{project} would run twice: {synced[0]}. Remove it from the sync first")
            lines.append(f"the stack {record.stack} is removed, and its volumes are kept")
        gone = [each.name for each in record.containers if await self.engine.container(each.id) is None]
        if gone and not is_named:
            raise CommandError(
                f"Docker no longer has the container {gone[0]} of {project}. Add --leave {project} to keep"
                " its stack, or name the projects that go back"
            )
        if gone:
            lines.append(
                f"Docker no longer has {listed(gone)}, so run `docker compose up -d` afterwards. If its"
                " volumes are gone too, the project starts empty"
            )
        else:
            lines.append("its containers run again, with the images and settings that they had")
        if record.phase is not Phase.STOPPING:
            lines += _fate_of_data(record, await read_claims(self.client, record.deployed))
        return lines

    async def _give_up_claims(self, record: Record) -> list[str]:
        """Keep later deploys from starting on the claims unawares. Return what becomes of their data."""
        claims = await read_claims(self.client, record.deployed)

        async def mark(claim: PersistentVolumeClaim) -> None:
            claim.metadata.annotations[GIVEN_BACK] = record.project
            await self.client.update(claim)

        for name in _used_claims(record, claims):
            read = partial(self.client.get, PersistentVolumeClaim, name, record.namespace)
            await read_merge_write(self.client, read, mark)
        return list(_fate_of_data(record, claims))

    async def go(self, projects: Sequence[str]) -> None:
        """Give these projects back to Docker. If that fails, the error says how to try again."""
        try:
            await self._go(projects)
        except H9sError as error:
            raise CommandError(f"{error.message}\n{self._how_to_go_on(projects)}") from error
        except BaseException:
            print_warning(printable(f"the way back was interrupted. {self._how_to_go_on(projects)}"))
            raise

    def _how_to_go_on(self, projects: Sequence[str]) -> str:
        left = [name for name in projects if name in self.records.by_project]
        command = f"howbectl stack import --undo {' '.join(left)}"
        return f"Docker does not run all of {listed(left)} yet: run `{command}`."

    async def _go(self, projects: Sequence[str]) -> None:
        records = [self.records.by_project[name] for name in projects]
        # Before the deploy there are no pods, so the containers can start even if the cluster is down.
        deployed = [each for each in records if each.phase is not Phase.STOPPING]
        self.records.advance([each.project for each in deployed], Phase.GOING_BACK)
        for record in deployed:
            if await read_members(self.client, record.deployed):
                _say(f"{record.stack}: removing the stack")
                await remove_stack_in_batches(
                    self.client,
                    record.deployed,
                    TerminalReporter(),
                    volumes=False,
                    custom_kinds=self.custom_kinds,
                )
        for record in deployed:
            await self._wait_for_last_pod(record)
        fates = {each.project: await self._give_up_claims(each) for each in deployed}
        problems = []
        for record in records:
            own_problems = await self._start_containers(record)
            if not own_problems:
                self.records.forget(record.project)
            problems += own_problems
            for line in fates.get(record.project, ()):
                _say(f"{record.project}: {line}")
        if problems:
            raise CommandError("\n".join(problems))

    async def _wait_for_last_pod(self, record: Record) -> None:
        stack = record.deployed
        async with waiting_for(lambda: f"the end of the pods of stack {stack.name}", self.timeout):
            while True:
                # A ReplicaSet could still create a pod, so the pods are listed after the last one is gone.
                sets = (
                    await self.client.list(ReplicaSet, stack.namespace, label_selector=stack.selector)
                ).items
                found = (await self.client.list(Pod, stack.namespace, label_selector=stack.selector)).items
                pods = [pod for pod in found if not is_terminal(pod)]
                if lost := next(filter(is_on_lost_node, pods), None):
                    raise CommandError(
                        f"pod {lost.metadata.name} may still be running on the lost node"
                        f" {lost.spec.node_name}: bring that node back, or delete it if it is lost for good"
                    )
                if not sets and not pods:
                    return
                await asyncio.sleep(_POLL_SECONDS)

    async def _start_containers(self, record: Record) -> list[str]:
        """Start all that can start, and return why the others cannot."""
        _say(f"{record.project}: starting its containers")
        problems = []
        for old in record.containers:
            try:
                await self._start(old, may_be_stopping=record.phase is Phase.STOPPING)
            except CommandError as error:
                problems.append(error.message)
        return problems

    async def _start(self, old: OldContainer, *, may_be_stopping: bool) -> None:
        container = await self.engine.container(old.id)
        if container is None:
            print_warning(printable(f"the container {old.name} is gone: run `docker compose up -d`"))
            return
        if old.was_running and may_be_stopping:
            # Docker completes a stop even if its caller is gone, and the container would then stay down.
            await self.engine.stop(container)
        await self.engine.set_restart_policy(container, old.restart_policy)
        if old.was_running:
            await self.engine.start(container)


def _used_claims(record: Record, claims: Mapping[str, PersistentVolumeClaim]) -> list[str]:
    """Return the claims that may have data which the stack has written."""
    used = []
    for name, claim in sorted(claims.items()):
        is_share = storage.declared_class(claim) == ""
        is_own = stack_of(claim) == record.stack and is_data(claim) and not is_share
        was_filled = IMPORTING not in claim.metadata.annotations
        if (is_own or name in record.claims) and was_filled and not host_folders.is_tie(claim):
            used.append(name)
    return used


def _fate_of_data(record: Record, claims: Mapping[str, PersistentVolumeClaim]) -> Iterator[str]:
    """Yield what becomes of the data that the stack has written."""
    for claim in claims.values():
        if host_folders.is_tie(claim) and stack_of(claim) == record.stack:
            yield f"{host_folders.folder_of(claim)} has all that the stack has written there"
    if used := _used_claims(record, claims):
        yield (
            "Docker has the data from before the import. What the stack has written since is only in these"
            f" claims: {', '.join(used)}. `howbectl volume pull -n {record.namespace} CLAIM FOLDER` gets it"
        )


def _say(text: str) -> None:
    click.echo(printable(text), err=True)
