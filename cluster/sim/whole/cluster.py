"""A simulated cluster: starts its machines' programs, lets them hang, and takes their power or network."""

from __future__ import annotations

import asyncio
import functools
import logging
import os
import random
import shutil
import tempfile
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar, cast

from cluster.sim.observed_store import EPOCH
from cluster.sim.replicas import SimReplicas
from cluster.sim.trace import Trace
from cluster.sim.whole.calls import ApiNetwork, Process
from cluster.sim.whole.invariants import Invariants
from cluster.sim.whole.loop import SimLoop
from cluster.sim.whole.nodes import NodeSpec, PowerButton, SimRuntime, run_howbelet
from cluster.sim.whole.paths import SimProbe
from h9s import pki
from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject, M
from h9s.api.machines.machine_names import Claimant, OwnMachine
from h9s.api.network.path_probe import POD_NETWORK_READY
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.fitness import Fitness
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.apiserver.secret_encryption import SecretKey
from h9s.apiserver.server import ApiServer
from h9s.apiserver.settings import PkiSettings, ReplicaSettings, Settings
from h9s.client import Client
from h9s.client.batching import BatchingClient
from h9s.client.daemons.control_loops import ControlLoops
from h9s.client.election import CONTROL_LOOP_TIMINGS, LeaderElection
from h9s.clock import Clock, LoopClock
from h9s.config import ClientConfig
from h9s.controllers import manager
from h9s.errors import ConflictError
from h9s.programs.worker_processes import WorkerProcesses
from h9s.raft.replicated_store import ReplicatedStore
from h9s.raft.settings import RaftSettings, StoreSettings
from h9s.scheduler.scheduler import Scheduler
from h9s.testing.virtual_loop import run_virtual

T = TypeVar("T")

APISERVER, SCHEDULER, CONTROLLERS, HOWBELET = "apiserver", "scheduler", "controller-manager", "howbelet"
#: Howbelets sync their files, which costs nothing in memory.
_FOLDER = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
#: About how long a supervisor waits for its machine to hand over.
_HANDOVER_SECONDS = 0.1
_BEGINNING = cast(Clock, SimpleNamespace(wall=lambda: EPOCH))


class SimCluster:
    """Each server runs the whole control plane. A node of the same name shares its machine."""

    def __init__(
        self,
        nodes: Sequence[NodeSpec],
        servers: Sequence[str],
        *,
        seed: int,
        folder: Path,
        settings: manager.Settings,
    ) -> None:
        self.nodes = {node.name: node for node in nodes}
        self.servers = tuple(servers)
        self.machines = sorted({*self.nodes, *servers})
        self.loop = cast(SimLoop, asyncio.get_running_loop())
        self.clock = LoopClock(self.loop)
        #: What controller managers and apiservers get when they start.
        self.settings, self.secret_keys = settings, [SecretKey("first", bytes(32))]
        self._rng, self._folder = random.Random(seed), folder
        self.replicas = SimReplicas(
            servers,
            rng=self._new_rng(),
            loop=self.loop,
            latency=0.002,
            trace=Trace(self.loop, lines=deque(maxlen=2000)),
            raft_settings=RaftSettings(),
            store_settings=StoreSettings(),
        )
        self.trace, self.fail = self.replicas.trace, self.replicas.fail
        self.runtimes: dict[str, SimRuntime] = {}
        self.invariants = Invariants(self.runtimes, self.trace, self.fail)
        self.replicas.on_revision = self.invariants.applied
        for name in self.nodes:
            on_start = functools.partial(self.invariants.started, name)
            self.runtimes[name] = SimRuntime(self.clock, self._new_rng(), on_start)
        self.addresses = {name: f"127.0.1.{number}" for number, name in enumerate(self.machines, 1)}
        #: The machines that have stopped because another one has their name.
        self.refused: set[str] = set()
        self.network = ApiNetwork(self._new_rng())
        self._processes: dict[tuple[str, str], Process] = {}
        self._measures_paths = asyncio.Event()
        self._buttons: dict[str, PowerButton] = {}
        #: By machine: the supervisor's notice of a shutdown.
        self._shuts_down: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)
        #: By program: the machines on which it is active now.
        self.active: dict[str, list[str]] = {SCHEDULER: [], CONTROLLERS: []}
        self.admin = self._client(Process(self.network, "", _credential("admin", pki.ROLE_ADMIN).certificate))

    @property
    def store(self) -> ReplicatedStore:
        """The leader's."""
        return self.replicas.stores[self.replicas.ready_leaders()[0]]

    def objects(self, cls: type[M]) -> list[M]:
        """The stored ones, without a call. Not for Secrets, Leases and Events. Do not change them."""
        return self.invariants.objects(cls)

    async def create(self, objects: Iterable[ApiObject]) -> None:
        """Create them one after the other."""
        for each in objects:
            await self.admin.create(each)

    async def edit(self, obj: M, change: Callable[[M], object]) -> M:
        """Update the stored object of this name."""
        while True:
            stored = await self.admin.get(type(obj), obj.metadata.name, obj.metadata.namespace)
            change(stored)
            try:
                return await self.admin.update(stored)
            except ConflictError:
                continue

    async def rest(self, quiet: float = 20.0, *, within: float = 600.0) -> None:
        """Wait until no container starts and only Leases and Events change for `quiet` seconds. The default
        outlasts a failover and the eviction from a lost node. Raises AssertionError."""
        deadline, wait = self.loop.time() + within, quiet
        while wait > 1e-6:
            assert self.loop.time() < deadline, f"the cluster does not come to rest in {within:g} s"
            await asyncio.sleep(wait)
            assert not self.replicas.failures, self.replicas.failures[0]
            wait = self.invariants.changed_at + quiet - self.loop.time()

    def cut(self, machine: str) -> None:
        """Pull the machine's cable. Its containers keep running."""
        self.trace(f"{machine} is cut off")
        self.network.cut(machine)
        for other in self._peers(machine):
            self.replicas.network.drop_messages(machine, other)
            self.replicas.network.drop_messages(other, machine)

    def break_port(self, machine: str) -> None:
        """Large messages neither reach the machine nor leave it, as with a wrong MTU."""
        self.trace(f"the port of {machine} drops large messages")
        self.network.bad_ports.add(machine)
        self.replicas.network.bad_ports.add(machine)

    def lose_packets(self, machine: str, part: float) -> None:
        """The machine's port loses this part of all packets. Raft's messages are spared."""
        self.trace(f"the port of {machine} loses {part:.0%} of all packets")
        self.network.loss[machine] = part

    async def measure_paths(self) -> None:
        """From now on the howbelets measure the paths between them, as they do with a pod network."""
        for name in self.nodes:
            while True:
                node = await self.admin.get(core_pb2.Node, name)
                node.status.conditions.add(type=POD_NETWORK_READY, status="True", reason="PathsWork")
                with suppress(ConflictError):
                    await self.admin.update_status(node)
                    break
        self._measures_paths.set()

    def lose_commits(self, machine: str) -> None:
        """The commits of the machine's programs get lost, but the renewals of their Leases do not."""
        self.trace(f"the commits of {machine} get lost")
        self.network.losing_commits.add(machine)

    def set_clock(self, server: str, *, seconds_ahead: float) -> None:
        """Set the clock of an apiserver so wrong that it accepts no new calls."""
        self.replicas.set_clock(server, seconds_ahead=seconds_ahead)
        self.network.rejecting.add(server)

    def mend(self, machine: str) -> None:
        """Undo `break_port`, `lose_packets`, `lose_commits` and `set_clock`."""
        self.network.loss.pop(machine, None)
        self.trace(f"{machine} is mended")
        if machine in self.network.rejecting:
            self.replicas.set_clock(machine, seconds_ahead=0.0)
        network = self.network
        for sick in (
            network.bad_ports,
            network.losing_commits,
            network.rejecting,
            self.replicas.network.bad_ports,
        ):
            sick.discard(machine)

    async def power_off(self, machine: str) -> None:
        """The machine stops without a word, and keeps its disk."""
        self.cut(machine)
        self._shuts_down.pop(machine, None)
        for program in self._programs(machine):
            await self.kill(machine, program)
        if machine in self.runtimes:
            self.runtimes[machine].lose_power()

    async def shut_down(self, machine: str) -> None:
        """The machine hands over its roles, its howbelet ends its pods in order, and then it stops."""
        self.trace(f"{machine} shuts down")
        self._shuts_down[machine].set()
        await asyncio.sleep(_HANDOVER_SECONDS)
        button = self._buttons[machine]
        button.pressed.set()
        await button.done.wait()
        await self.power_off(machine)

    async def kill(self, machine: str, program: str) -> None:
        """Kill a program if it runs."""
        if process := self._processes.pop((machine, program), None):
            self.trace(f"the {program} of {machine} is killed")
            process.kill()
            if program == APISERVER:
                await self.replicas.crash(machine)

    def hang(self, machine: str, program: str) -> None:
        """Stop a program's event loop. Its connections stay open, and it accepts new ones."""
        self.trace(f"the {program} of {machine} hangs")
        self.loop.hang(self._processes[machine, program])
        if program == APISERVER:
            self.replicas.suspend(machine)

    async def power_on(self, machine: str) -> None:
        """Undo `cut`, `power_off`, `kill` and `hang`."""
        self.trace(f"{machine} is up")
        self.replicas.resume(machine)
        if machine in self.network.unreachable:
            self.network.unreachable.remove(machine)
            for other in self._peers(machine):
                self.replicas.network.heal_one(machine, other)
                self.replicas.network.reset(machine, other)
        for program in self._programs(machine):
            if (machine, program) in self._processes:
                self.loop.resume(self._processes[machine, program])
            else:
                await self._start(machine, program)

    def clone(self, node: str) -> str:
        """Copy a node's disk into a machine with another address, which is off. Return its name."""
        machine = f"clone{len(self.machines)}"
        self.machines.append(machine)
        self.nodes[machine], self.addresses[machine] = self.nodes[node], f"127.0.2.{len(self.machines)}"
        on_start = functools.partial(self.invariants.started, machine)
        self.runtimes[machine] = SimRuntime(self.clock, self._new_rng(), on_start)
        shutil.copytree(self._folder / node, self._folder / machine, symlinks=True)
        return machine

    def _refuse(self, machine: str, message: str) -> None:
        """Stand in for the supervisor."""
        if process := self._processes.pop((machine, HOWBELET), None):
            self.trace(f"{machine} stops: {message}")
            self.refused.add(machine)
            process.kill()
            self.runtimes[machine].lose_power()

    async def _certificate_at(self, asking: str, address: str, _name: str) -> bytes:
        for (machine, program), process in self._processes.items():
            is_there = program == HOWBELET and address.startswith(f"{self.addresses[machine]}:")
            if is_there and self.network.connects(asking, machine):
                return process.certificate
        await asyncio.sleep(1.5)
        return b""

    def _peers(self, machine: str) -> list[str]:
        others = sorted({*self.servers} - {machine} - self.network.unreachable)
        return others if machine in self.servers else []

    def _programs(self, machine: str) -> list[str]:
        return [APISERVER, SCHEDULER, CONTROLLERS] * (machine in self.servers) + [HOWBELET] * (
            machine in self.nodes
        )

    async def _start(self, machine: str, program: str) -> None:
        role = {APISERVER: pki.ROLE_REPLICA, HOWBELET: pki.ROLE_NODE}.get(program, pki.ROLE_COMPONENT)
        name = self.nodes[machine].name if program == HOWBELET else machine
        credential = _credential(f"{name}.{program}" if role == pki.ROLE_COMPONENT else name, role)
        process = self._processes[machine, program] = Process(self.network, machine, credential.certificate)
        main: Coroutine[Any, Any, None]
        if program == APISERVER:
            await self.replicas.start(machine)
            main = self._run_apiserver(self._apiserver(process, credential), machine, credential)
        else:
            main = self._run_howbelet(process) if program == HOWBELET else self._run_elected(process, program)
        process.run(main, lambda error: self.fail(f"the {program} of {machine} ended with {error!r}"))

    def _apiserver(self, process: Process, credential: pki.Credential) -> ApiServer:
        name, unused = process.machine, self._folder / "unused"
        replicas = tuple(ReplicaSettings(each, each, each) for each in self.servers)
        server = ApiServer(
            self.replicas.stores[name],
            settings=Settings("sim", name, unused, name, name, "", "", replicas, PkiSettings(*[unused] * 4)),
            identity=ServerIdentity(Pki(_authority(), credential), settings=None, clock=self.clock),
            clock=self.clock,
            rng=self._new_rng(),
            secret_keys=self.secret_keys,
            planners=_InlineWorkers(),
            transport=process,
            prober=_Prober(process, self._processes),
            ask=functools.partial(self._certificate_at, name),
        )
        for add, service in server.services():
            add(service, cast(Any, process))
        self.network.servers[name] = process
        return server

    async def _run_apiserver(self, server: ApiServer, machine: str, credential: pki.Credential) -> None:
        store = self.replicas.stores[machine]
        clock = store.node.environment.clock
        identity = ServerIdentity(Pki(_authority(), credential), settings=None, clock=clock)
        async with asyncio.TaskGroup() as group:
            group.create_task(
                Fitness(store, identity, clock=clock, shutdown=self._shuts_down[machine].wait).run()
            )
            await server.run_tasks()

    async def _run_howbelet(self, process: Process) -> None:
        machine = process.machine
        node, address = self.nodes[machine], self.addresses[machine]
        # The addresses of replicas are not simulated.
        if machine not in self.servers:
            process.own = OwnMachine(
                Claimant(node.name, address, machine), functools.partial(self._refuse, machine)
            )
        if node.name in self.servers:
            node = replace(node, labels={**node.labels, SERVER_LABEL: "true"})
        button = self._buttons[machine] = PowerButton()
        async with self._client(process, BatchingClient) as client, asyncio.TaskGroup() as group:
            measuring = group.create_task(self._run_probe(client, node.name))
            await run_howbelet(node, client, self.runtimes[machine], self._folder / machine, address, button)
            measuring.cancel()

    async def _run_probe(self, client: Client, name: str) -> None:
        await self._measures_paths.wait()
        await SimProbe(self.network, client, name, lambda peer: (peer, HOWBELET) in self._processes).run()

    async def _run_elected(self, process: Process, program: str) -> None:
        async with (
            self._client(process, BatchingClient) as client,
            self._client(process) as leases,
            asyncio.TaskGroup() as group,
        ):
            loops: ControlLoops = (
                Scheduler(client)
                if program == SCHEDULER
                else manager.ControllerManager(client, self.settings)
            )
            election = LeaderElection(
                leases,
                f"howbe-{program}",
                f"{process.machine}.{program}",
                timings=CONTROL_LOOP_TIMINGS,
                nodes=loops.nodes,
                unheard_seconds=cast(BatchingClient, client).unheard_seconds,
                shutdown=self._shuts_down[process.machine].wait,
            )
            group.create_task(loops.watch())
            group.create_task(election.run(functools.partial(self._lead, loops, process.machine, program)))

    async def _lead(self, loops: ControlLoops, machine: str, program: str) -> None:
        self.trace(f"the {program} of {machine} is active")
        self.active[program].append(machine)
        try:
            await loops.lead()
        finally:
            self.active[program].remove(machine)

    def _client(self, process: Process, cls: type[Client] = Client) -> Client:
        config = ClientConfig(self.servers, _authority().certificate, process.certificate, b"")
        return cls(config, clock=self.clock, rng=self._new_rng(), transport=process)

    def _new_rng(self) -> random.Random:
        return random.Random(self._rng.getrandbits(64))


class _InlineWorkers(WorkerProcesses):
    async def run(self, function: Callable[..., T], *arguments: Any, **_limits: Any) -> T:  # type: ignore[override]
        return function(*arguments)


@dataclass
class _Prober:
    own: Process
    processes: dict[tuple[str, str], Process]

    async def probe(self, node: core_pb2.Node) -> ProbeResult:
        if not self.own.network.connects(self.own.machine, node.metadata.name):
            await asyncio.sleep(1.0)
            return ProbeResult.NO_ANSWER
        return (
            ProbeResult.HEALTHY if (node.metadata.name, HOWBELET) in self.processes else ProbeResult.REFUSED
        )


class _Crashes(logging.Handler):
    """An unexpected exception is a failure, also if its component only logs it and goes on."""

    def __init__(self, fail: Callable[[str], None]) -> None:
        super().__init__(logging.ERROR)
        self._fail = fail

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info:
            self._fail(self.format(record))


@functools.cache
def _authority() -> pki.Credential:
    # Its certificate is stored, and sizes steer the simulated disks. One in four has the greatest length.
    return max(
        (pki.create_ca("sim", clock=_BEGINNING) for _ in range(64)), key=lambda each: len(each.certificate)
    )


@functools.cache
def _credential(name: str, role: str) -> pki.Credential:
    return pki.issue(_authority(), common_name=name, organization=role, clock=_BEGINNING)


def simulate(
    story: Callable[[SimCluster], Awaitable[T]],
    nodes: Sequence[NodeSpec],
    *,
    servers: Sequence[str] = ("server",),
    seed: int = 0,
    settings: manager.Settings | None = None,
    new_cluster: Callable[..., SimCluster] = SimCluster,
) -> T:
    """Run `story` on a new cluster whose nodes are ready. Raises AssertionError if an invariant breaks."""

    async def main() -> T:
        cluster = new_cluster(
            nodes, servers, seed=seed, folder=Path(folder), settings=settings or manager.Settings()
        )
        crashes = _Crashes(cluster.fail)
        logging.getLogger().addHandler(crashes)
        try:
            for machine in cluster.machines:
                await cluster.power_on(machine)
            await cluster.rest(3.0)
            result = await story(cluster)
            assert not cluster.replicas.failures, cluster.replicas.failures[0]
            return result
        finally:
            logging.getLogger().removeHandler(crashes)
            for machine in cluster.machines:
                await cluster.power_off(machine)
            await asyncio.sleep(10.0)

    with tempfile.TemporaryDirectory(prefix="h9s-sim-", dir=_FOLDER) as folder:
        return run_virtual(main, new_loop=SimLoop)
