"""Moves one group of projects into the cluster. The package's docstring lists the steps."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from h9s.cli.errors import print_warning
from h9s.cli.reporter import TerminalReporter
from h9s.cli.stacks.importing.containers import NO_RESTART, Container
from h9s.cli.stacks.importing.copying import Claims, Copier, mounted
from h9s.cli.stacks.importing.engine import Engine
from h9s.cli.stacks.importing.going_back import WayBack
from h9s.cli.stacks.importing.images import ImageLoader, write_pins
from h9s.cli.stacks.importing.project_plan import ProjectPlan
from h9s.cli.stacks.importing.records import OldContainer, Phase, Record, Records
from h9s.cli.stacks.importing.selection import Group
from h9s.cli.stacks.waiting import wait_for_services
from h9s.client.reporter import ReporterWithoutRepeats
from h9s.compose.conversion.context import label_value
from h9s.concurrency.bounded import gather_bounded
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, H9sError
from h9s.stacks.deploying.deploy import deploy
from h9s.stacks.deploying.request import Caller, DeployResult
from h9s.stacks.history.outcome import note_up
from h9s.stacks.members import Workload, service_of, services_in
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Move:
    """The move of one group."""

    client: Client
    engine: Engine
    records: Records
    loader: ImageLoader
    way_back: WayBack
    group: Group
    node: str
    #: How long each wait may take, in seconds. 0 means no limit.
    timeout: float

    async def run(self) -> None:
        """Move the group, or else leave it to Docker. Raises CommandError, which says where it is now."""
        try:
            results = await self._move()
        except H9sError as error:
            # A stack that an earlier import has deployed may have served for days, so the user decides.
            if not self._has_begun or self._was_deployed_earlier:
                raise CommandError(f"{error.message}\nThe import has failed; {self._state()}.") from error
            click.echo(f"error: {printable(error.message)}", err=True)
            await self.way_back.go(self.group.names)
            raise CommandError(f"the import has failed, so Docker runs {self._names} again") from error
        except BaseException:
            print_warning(printable(f"the import was interrupted; {self._state()}"))
            raise
        await self._tidy_up(results)

    async def _move(self) -> list[DeployResult]:
        for plan in self.group.plans:
            await self.loader.load(plan.request.stack, plan.images)
        # The helper pods stay until the stacks are up. So the volumes need not be mounted again, and Docker
        # has less to do during the pause.
        async with AsyncExitStack() as helpers:
            copiers = [] if self._was_deployed_earlier else await self._copy_while_running(helpers)
            paused_at = self.client.clock.monotonic()
            if not self._was_deployed_earlier:
                await self._stop_and_copy_changes(copiers)
            results = [await self._deploy(plan) for plan in self.group.plans]
            for plan in self.group.plans:
                _say(f"{plan.request.stack.name}: waiting for its services")
                await self._wait(plan, settle=False)
            seconds = self.client.clock.monotonic() - paused_at
        # A service without a health check is up at once, and must also stay so for a moment.
        await gather_bounded(self._wait(plan, settle=True) for plan in self.group.plans)
        self.records.advance(self.group.names, Phase.MOVED)
        pause = "" if any(plan.record for plan in self.group.plans) else f", after a pause of {seconds:.0f} s"
        _say(f"The cluster runs {self._names} now{pause}.")
        return results

    async def _copy_while_running(self, helpers: AsyncExitStack) -> list[Copier]:
        work_folder = self.records.folder / "passes"
        # An index is true only for the import that has written it.
        shutil.rmtree(work_folder, ignore_errors=True)
        helpers.callback(shutil.rmtree, work_folder, ignore_errors=True)
        copiers = []
        for plan in self.group.plans:
            claims = self._claims(plan)
            await claims.create()
            if plan.data.claims:
                copier = await helpers.enter_async_context(
                    mounted(claims, self.engine, work_folder / plan.name)
                )
                await claims.adopt_host_folders()
                await copier.first_pass()
                copiers.append(copier)
            await claims.push_read_only_folders()
            await write_pins(self.client, plan.conversion.objects, plan.images)
        # The first passes may have taken hours. This one leaves only its own seconds to the last one.
        for copier in copiers:
            await copier.further_pass(is_last=False)
        return copiers

    async def _stop_and_copy_changes(self, copiers: Sequence[Copier]) -> None:
        await self._require_same_containers()
        self.records.save(self._record(plan, Phase.STOPPING, {}) for plan in self.group.plans)
        containers = [each for plan in self.group.plans for each in plan.running.containers]
        await gather_bounded(self.engine.set_restart_policy(each, NO_RESTART) for each in containers)
        _say(f"Stopping the containers of {self._names}")
        await gather_bounded(map(self._stop, self.group.plans))
        stopped = await self._containers_now()
        if copiers:
            _say("Copying the changes")
        await gather_bounded(copier.further_pass(is_last=True) for copier in copiers)
        for container in (await self._containers_now()).values():
            before = stopped.get(container.id)
            if container.is_running or before is None or container.started_at != before.started_at:
                raise CommandError(f"something has started the container {container.name} again")
        self.records.save(self._record(plan, Phase.DEPLOYING, stopped) for plan in self.group.plans)

    async def _require_same_containers(self) -> None:
        """A `docker compose up` or an updater may have replaced containers since the plan was made."""
        planned = {each.id for plan in self.group.plans for each in plan.running.containers}
        if planned != (await self._containers_now()).keys():
            raise CommandError(f"the containers of {self._names} have changed since the plan was made")

    async def _containers_now(self) -> dict[str, Container]:
        return {each.id: each for each in await self.engine.containers() if each.project in self.group.names}

    def _record(self, plan: ProjectPlan, phase: Phase, stopped: Mapping[str, Container]) -> Record:
        place = {name: number for number, name in enumerate(plan.project.order)}
        old = []
        for each in sorted(plan.running.containers, key=lambda each: place.get(each.service, -1)):
            started_at = stopped[each.id].started_at if each.id in stopped else ""
            old.append(
                OldContainer(
                    each.id, each.name, each.is_running, each.restart_policy, each.trouble, started_at
                )
            )
        stack = plan.request.stack
        return Record(
            plan.name, stack.name, stack.namespace, phase, old, self.group.names, list(plan.data.claims)
        )

    async def _stop(self, plan: ProjectPlan) -> None:
        """Stop each service after those that depend on it, as Compose does."""
        services = plan.project.services
        stopped = {name: asyncio.Event() for name in services}

        async def stop(name: str) -> None:
            for other, service in services.items():
                if name in service.get("depends_on", ()):
                    await stopped[other].wait()
            await gather_bounded(map(self.engine.stop, plan.running.containers_of(name)))
            stopped[name].set()

        await gather_bounded(map(stop, services), limit=len(services))

    async def _deploy(self, plan: ProjectPlan) -> DeployResult:
        _say(f"{plan.request.stack.name}: deploying")
        await self._claims(plan).mark_complete()
        reporter = ReporterWithoutRepeats(TerminalReporter(), already_said=plan.said)
        return await deploy(self.client, plan.request, Caller(reporter))

    async def _wait(self, plan: ProjectPlan, *, settle: bool) -> None:
        troubled = set(map(label_value, plan.troubles))
        workloads = [each for each in plan.conversion.objects if isinstance(each, Workload)]
        skipped = {service_of(each) for each in workloads if troubled & services_in(each)}
        services = [name for name in plan.conversion.order if label_value(name) not in skipped]
        stack = plan.request.stack
        await wait_for_services(
            self.client, stack, services, timeout=self.timeout, has_changed=settle, quiet=settle
        )

    async def _tidy_up(self, results: Sequence[DeployResult]) -> None:
        """Write what only later commands need. The stacks run, so a failure here is no reason to go back."""
        for plan, result in zip(self.group.plans, results, strict=True):
            try:
                if result.revision is not None:
                    await note_up(self.client, plan.request.stack, result.revision.number)
                await self._claims(plan).note_fingerprints()
            except H9sError as error:
                print_warning(
                    printable(f"cannot complete the notes on stack {plan.found.name}: {error.message}")
                )

    def _claims(self, plan: ProjectPlan) -> Claims:
        stack = plan.request.stack
        return Claims(
            self.client, stack, plan.data, plan.conversion, self.node, self.timeout, TerminalReporter()
        )

    @property
    def _names(self) -> str:
        return listed(self.group.names)

    @property
    def _has_begun(self) -> bool:
        """Whether the old containers may have been stopped."""
        return self.group.names[0] in self.records.by_project

    @property
    def _was_deployed_earlier(self) -> bool:
        return self.group.plans[0].is_copied

    def _state(self) -> str:
        """Return in which state the group is left, and how to go on."""
        if not self._has_begun:
            return f"Docker still runs {self._names}. Run the command again to go on"
        return self.group.halfway


def _say(text: str) -> None:
    click.echo(printable(text), err=True)
