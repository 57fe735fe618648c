"""A simulated cluster whose machines have the real coordinator and participant of Maintenances."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest

from cluster.sim.whole.calls import Process
from cluster.sim.whole.cluster import SimCluster, _credential, simulate
from h9s import pki
from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance, MaintenanceSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.machines.maintenance import is_active
from h9s.client.informer import Informer
from h9s.errors import H9sError, UsageError
from h9s.machine.maintenance.coordinator import Coordinator
from h9s.machine.maintenance.measurement import Measurement
from h9s.machine.maintenance.participant import Participant
from h9s.machine.maintenance.upgrade_steps import do_upgrade_step
from h9s.notifier.observer import Observer
from tests.sim.planning import THREE

CONTROLLER, UPGRADER = "machine-controller", "upgrade-step"
OLD, NEW = "1.0", "2.0"


class FakeInstallation:
    """The versions of one machine, and the process that changes them. Its steps are the real ones."""

    def __init__(self, cluster, machine):
        self.cluster, self.machine = cluster, machine
        self.running_version = OLD
        #: Why the installation fails, and how long it and the checks before a restart take.
        self.problem, self.install_seconds, self.check_seconds = "", 5, 1
        self._is_running = False

    def is_running(self):
        return self._is_running

    def start(self, _command, maintenance):
        assert not self._is_running
        self._is_running = True
        self.cluster.run_program(self.machine, UPGRADER, partial(self._run, maintenance))

    async def _run(self, maintenance, client):
        try:
            await do_upgrade_step(client, maintenance, self)
        except H9sError as error:
            self.cluster.trace(f"the upgrade of {self.machine} ends without a report: {error}")
        self._is_running = False

    def killed(self):
        self._is_running = False

    async def install_wheel(self, file, content):
        assert (file, content) == (self.cluster.wheel_file, self.cluster.wheel)
        await asyncio.sleep(self.install_seconds)
        if self.problem:
            raise UsageError(self.problem)
        return NEW

    async def take_turn(self, client, name, require_lock):
        await asyncio.sleep(self.check_seconds)
        await require_lock()
        cluster = self.cluster
        assert not cluster.restarting, "two machines restart at once"
        cluster.upgraded.append(self.machine)
        self.running_version = name
        cluster.restarting = asyncio.Event()
        cluster.hardware.put_nowait(partial(cluster.restart, self.machine))
        await cluster.restarting.wait()


class FakeSystem:
    def __init__(self, cluster, name):
        self.cluster, self.name, self.boot_id = cluster, name, "boot"
        self.answer, self.returns, self.inhibitor = MachineAnswer(), True, ""
        self.has_rules = True

    async def examine(self, action):
        answer = self.answer
        inhibitors = answer.inhibitors if action == "Reboot" else ""
        return MachineAnswer(
            refusal=answer.refusal, reboot_reason=answer.reboot_reason, inhibitors=inhibitors
        )

    async def inhibitors(self):
        return self.answer.inhibitors

    async def is_serving(self):
        return True

    async def reboot(self):
        if self.inhibitor:
            raise UsageError(self.inhibitor)
        assert not self.cluster.network.unreachable
        self.cluster.rebooted.append(self.name)
        self.cluster.hardware.put_nowait(self._boot)

    async def _boot(self):
        await self.cluster.power_off(self.name)
        self.boot_id += "+"
        await self._return_after(15)

    async def _return_after(self, seconds):
        await asyncio.sleep(seconds)
        if self.returns:
            await self.cluster.power_on(self.name)

    async def cut_off(self, seconds):
        self.cluster.cut(self.name)
        self.cluster.hardware.put_nowait(partial(self._return_after, seconds))

    async def has_cut_rules(self):
        return self.has_rules

    async def remove_cut(self):
        pass


class Machines(SimCluster):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.systems: dict[str, Any] = {name: FakeSystem(self, name) for name in self.machines}
        self.installations: dict[str, Any] = {name: FakeInstallation(self, name) for name in self.machines}
        self.wheel_file, self.wheel = f"h9s-{NEW}-py3-none-any.whl", bytes(range(256)) * 1100
        #: The machines that have switched to another version, and the end of a restart that is in progress.
        self.upgraded: list[str] = []
        self.restarting: asyncio.Event | None = None
        self.rebooted, self.hardware = [], asyncio.Queue[Any]()
        self._hardware = asyncio.create_task(self._run_hardware())

    async def _run_hardware(self):
        while True:
            await (await self.hardware.get())()

    def _programs(self, machine):
        return [*super()._programs(machine), CONTROLLER]

    async def _start(self, machine, program):
        if program != CONTROLLER:
            await super()._start(machine, program)
            return
        self.run_program(machine, CONTROLLER, partial(self._control, machine))

    def run_program(self, machine, program, main):
        """Run `main` with a client that has the machine's rights."""
        credential = _credential(machine, pki.ROLE_ADMIN if machine in self.servers else pki.ROLE_NODE)
        if earlier := self._processes.get((machine, program)):
            earlier.kill()
        process = self._processes[machine, program] = Process(self.network, machine, credential.certificate)

        async def run():
            async with self._client(process) as client:
                await main(client)
            # A simulated process must not end by itself.
            await asyncio.Event().wait()

        process.run(run(), lambda error: self.fail(f"{machine}: {error!r}"))

    async def _control(self, name, client):
        async def send(_probe):
            return not self.network.unreachable

        async with asyncio.TaskGroup() as group:
            orders, measure = Informer(client, Maintenance), partial(Measurement, client, send=send)
            group.create_task(orders.run())
            if name in self.servers:
                group.create_task(Coordinator(client, orders, api_server=name).run())
            system, upgrade = self.systems[name], self.installations[name]
            await Participant(
                client, orders, machine=name, system=system, upgrade=upgrade, measure=measure
            ).run()

    async def power_off(self, machine):
        await self.kill(machine, UPGRADER)
        self.installations[machine].killed()
        await super().power_off(machine)

    async def restart(self, machine):
        """Restart the components, as the supervisor does. The process of an upgrade goes on."""
        boot_id = self.systems[machine].boot_id
        for program in self._programs(machine):
            await self.kill(machine, program)
        await asyncio.sleep(3)
        if machine not in self.network.unreachable and self.systems[machine].boot_id == boot_id:
            await self.power_on(machine)
        ended, self.restarting = self.restarting, None
        assert ended is not None
        ended.set()

    async def power_cycle(self, machine, seconds=15):
        await self.power_off(machine)
        self.systems[machine].boot_id += "+"
        await asyncio.sleep(seconds)
        await self.power_on(machine)

    async def order(self, *machines, action="Reboot", **spec):
        spec |= {"action": action, "machines": machines}
        return await self.admin.create(
            Maintenance(metadata=ObjectMeta(generate_name="order-"), spec=MaintenanceSpec(**spec))
        )

    async def until(self, order, step=None):
        """Return the status at this step, or at the end."""
        while True:
            await asyncio.sleep(0.2)
            assert not self.replicas.failures, self.replicas.failures[0]
            (order,) = (each for each in self.objects(Maintenance) if each.metadata.uid == order.metadata.uid)
            if order.status.step == step or not is_active(order):
                return order.status

    async def outcome(self, *machines, **spec):
        status = await self.until(await self.order(*machines, **spec))
        return f"{status.phase}: {status.message}"

    async def cordon(self, *names, on=True):
        for name in names:
            await self.edit(
                Node(metadata=ObjectMeta(name=name)), lambda it: setattr(it.spec, "unschedulable", on)
            )

    def cordoned(self):
        return [each.metadata.name for each in self.objects(Node) if each.spec.unschedulable]

    async def alerts(self):
        seen = await Observer(self.admin, namespace="", warn=pytest.fail).observe()
        return [str(verdict) for subject, verdict in seen.problems.items() if subject.kind == "Maintenance"]


def with_all_on_n1(*objects, servers=("server",), nodes=THREE):
    def run(story):
        async def whole(cluster):
            others = [each.name for each in nodes[1:]]
            await cluster.cordon(*others)
            await cluster.create(objects)
            await cluster.rest(4)
            await cluster.cordon(*others, on=False)
            await story(cluster)

        simulate(whole, nodes, servers=servers, new_cluster=Machines)

    return run
