"""Deploys the stacks on three guests, and takes machines away while clients outside write to them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.five_stacks import stacks
from cluster.lab.bare.five_stacks.containers import ContainerWitness, Run, overlaps
from cluster.lab.bare.five_stacks.stacks import ENDPOINTS, HOST_FOLDER, Endpoint
from cluster.lab.bare.volume_cluster import CLIENT, TIMEOUT, VolumeCluster, make_leader
from cluster.registry import Registry, running_registry
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.volumes.replication import REPLICATED
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.clock import SystemClock
from h9s.concurrency.waiting import wait_until

_CLOCK = SystemClock()
#: The seconds between two rows. For each one, the web application starts several processes.
_DATABASE_INTERVAL, _WEB_INTERVAL = 0.2, 2.0
_SERVICES = 10
_FIRST_NOTE = "from before the cluster"


@dataclass(frozen=True)
class Outage:
    """How many seconds after a machine began to go away each service confirmed writes again. `moved`: those
    that ran on it. `pauses`: the longest time in which each service confirmed no write."""

    recovery: Mapping[Endpoint, float]
    pauses: Mapping[Endpoint, float]
    moved: frozenset[Endpoint]


@dataclass(frozen=True)
class Harm:
    """What must never happen. The default is none of it."""

    lost_writes: tuple[str, ...] = ()
    other_versions: tuple[str, ...] = ()
    ran_twice: tuple[tuple[Run, Run], ...] = ()
    healthy_nodes_not_ready: tuple[str, ...] = ()


class FiveStacks:
    """The installation on a cluster that is `public`. Its methods raise H9sError."""

    def __init__(self, cluster: VolumeCluster, client: Client) -> None:
        lab = cluster.lab
        self.recorders = {
            each: CommitRecorder(lab.neighbour, (lab.topology.free_address, each.port), each.open_session)
            for each in ENDPOINTS
        }
        self.witness = ContainerWitness(lab)
        self.nodes = Informer(client, Node)
        self.pods = Informer(client, Pod, label_selector="h9s.io/stack")
        self.volumes = Informer(client, ReplicatedVolume)
        self.nodes.add_handler(self._on_node)
        self._cluster, self._client = cluster, client
        #: The machine that may be NotReady, and whether it has been.
        self._away, self._was_missed = "", False
        self._not_ready: list[str] = []
        self._other_versions: list[str] = []

    async def deploy(self, registry: Registry) -> None:
        """Deploy version 1 of all images, adopt the host folder, and wait until any machine may be lost."""
        cluster, home = self._cluster, self._cluster.guests[-1]
        await asyncio.to_thread(_publish, registry, "1")
        await self._shell(home, f"mkdir {HOST_FOLDER}; echo {_FIRST_NOTE} >{HOST_FOLDER}/first; sync")
        for name, text in stacks.compose_files(registry.address).items():
            await asyncio.to_thread(cluster.shell, CLIENT, f"cat >/tmp/{name}.yaml", text=text)
            await self._howbectl(f"stack deploy -c /tmp/{name}.yaml {name}")
        await self._howbectl(f"volume move -n notes {HOST_FOLDER} --class replicated")
        await self.await_whole()

        async def missing() -> str:
            said = await self._shell(CLIENT, "howbectl plan --any-node 2>&1 || true")
            return "" if "survives the loss of any" in said and "has pulled" not in said else said

        await wait_until(missing, what="a cluster that outlives any machine", timeout=TIMEOUT, interval=2.0)

    async def move_tags(self, registry: Registry) -> None:
        """Let the tags mean version 2, in the registry and in every engine."""
        images = await asyncio.to_thread(_publish, registry, "2")
        pulls = "; ".join(f"docker pull --quiet {image}" for image in images)
        await asyncio.gather(*(self._shell(name, f"{pulls}; sync") for name in self._cluster.guests))

    async def make_leader(self, name: str) -> None:
        """Let this machine lead Raft."""
        await make_leader(self._client, name)

    async def cut_power(self, name: str) -> Outage:
        """Cut a machine's power, and bring it back when all services answer."""
        return await self._without(name, self._cluster.cut_power)

    async def reboot(self, name: str) -> Outage:
        """Shut a machine down in order, and bring it back when all services answer."""
        # Putting both successors on one core would be no fairer: that overloads the control plane.
        with self._cluster.lab.sharing_a_core(name, self._with_fewest_copies_of(name)):
            return await self._without(name, self._cluster.lab.power_off)

    def services_on(self, name: str) -> set[tuple[str, str]]:
        """Return the stack and the name of each service that runs on this machine."""
        return {_service_of(pod) for pod in self._running() if pod.spec.node_name == name}

    async def gather(self, name: str, successor: str) -> None:
        """Let a machine run exactly those services whose volumes have their other copy on `successor`."""
        (third,) = set(self._cluster.guests) - {name, successor}
        wanted = {_service_of(pod) for pod in self._running() if self._homes_of(pod) == {name, successor}}
        assert wanted, f"no volume has its copies on {name} and {successor}"
        await self._move(self.services_on(name) - wanted, third)
        await self._move(wanted - self.services_on(name), name)

    async def await_whole(self) -> None:
        """Wait until all nodes and services are ready, and every volume has two current copies."""

        def missing() -> str:
            whole = sum(each.status.phase == REPLICATED for each in self.volumes.items())
            nodes = sum(map(_is_ready, self.nodes.items()))
            found = (nodes, len(self._running()), whole)
            wanted = (len(self._cluster.lab.topology.hosts), _SERVICES, stacks.VOLUMES)
            return "" if found == wanted else f"{wanted} nodes, pods and volumes, not {found}"

        await self._until(missing)

    async def await_writes(self) -> None:
        """Wait until every service has confirmed a write that began after this call."""
        wanted = {each: len(recorder.commits) + 2 for each, recorder in self.recorders.items()}
        await self._until(
            lambda: "; ".join(
                f"a write to {each.stack}/{each.service}: {recorder.last_failure}"
                for each, recorder in self.recorders.items()
                if len(recorder.commits) < wanted[each] or not recorder.is_answering
            )
        )

    async def harm(self) -> Harm:
        """Return what has gone wrong since the deploy. No machine may be taken away after this."""
        lost = [
            f"{each.stack}/{each.service}: {row}"
            for each, recorder in self.recorders.items()
            for row in await asyncio.to_thread(recorder.missing_rows)
        ]
        if await self._howbectl("exec -n notes deployment/saver -- cat /source/first") != f"{_FIRST_NOTE}\n":
            lost.append("the first note")
        self.witness.close()
        assert len(self.witness.runs) >= _SERVICES, "the engines have not reported their containers"
        twice = overlaps(self.witness.runs)
        return Harm(tuple(lost), tuple(self._other_versions), tuple(twice), tuple(self._not_ready))

    async def _without(self, name: str, switch_off: Callable[[str], None]) -> Outage:
        await self.await_writes()
        there = self.services_on(name)
        self._away, self._was_missed, begin = name, False, _CLOCK.monotonic()
        await asyncio.to_thread(switch_off, name)
        self.witness.leave(name)
        await self.await_writes()
        moved = frozenset(each for each in ENDPOINTS if (each.stack, each.service) in there)
        recovery = {each: recorder.recovery(begin) for each, recorder in self.recorders.items()}
        outage = Outage(recovery, self._pauses(begin), moved)

        def missing() -> str:
            elsewhere = sum(pod.spec.node_name != name for pod in self._running())
            return (
                "" if self._was_missed and elsewhere == _SERVICES else f"all services to run without {name}"
            )

        await self._until(missing)
        await asyncio.gather(
            *(self._check_version(pod) for pod in self._running() if _service_of(pod) in there)
        )
        await asyncio.to_thread(self._cluster.power_on, name)
        self.witness.follow(name)
        await self.await_whole()
        self._away = ""
        return outage

    def _pauses(self, begin: float) -> dict[Endpoint, float]:
        """On average, a pause begins in the middle of the time that a client rests between two rows."""
        return {
            each: max(0.0, recorder.longest_pause(begin) - _interval(each) / 2)
            for each, recorder in self.recorders.items()
        }

    async def _move(self, services: set[tuple[str, str]], name: str) -> None:
        """Move services to a machine that has a copy of their volumes."""
        others = " ".join(each for each in self._cluster.guests if each != name)
        await self._howbectl(f"cordon {others}")
        deletions = [
            self._howbectl(f"delete pod -n {pod.metadata.namespace} {pod.metadata.name}")
            for pod in self._running()
            if _service_of(pod) in services
        ]
        await asyncio.gather(*deletions)
        await self._until(lambda: "" if services <= self.services_on(name) else f"{services} on {name}")
        await self._howbectl(f"uncordon {others}")
        await self.await_whole()

    def _homes_of(self, pod: Pod) -> set[str]:
        """Return the machines that have copies of a pod's volumes."""
        claims = {each.persistent_volume_claim.claim_name for each in pod.spec.volumes}
        homes: set[str] = set()
        for volume in self.volumes.items():
            if volume.spec.claim_namespace == pod.metadata.namespace and volume.spec.claim_name in claims:
                homes.update(copy.node_name for copy in volume.status.copies)
        return homes

    def _with_fewest_copies_of(self, name: str) -> str:
        """Return the other guest that would take over the fewest volumes of this one."""
        copies: Counter[str] = Counter()
        for volume in self.volumes.items():
            if volume.status.primary == name:
                copies.update(copy.node_name for copy in volume.status.copies)
        others = [each for each in self._cluster.guests if each != name]
        return min(others, key=lambda each: copies[each])

    async def _check_version(self, pod: Pod) -> None:
        stack, service = _service_of(pod)
        if (version := await self._howbectl(f"exec -n {stack} {pod.metadata.name} -- cat /version")) != "1":
            self._other_versions.append(f"{stack}/{service} on {pod.spec.node_name}: {version}")

    def _running(self) -> list[Pod]:
        pods = self.pods.items()
        return [pod for pod in pods if _is_ready(pod) and not pod.metadata.HasField("deletion_timestamp")]

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        if old is not None and new is not None and _is_ready(old) and not _is_ready(new):
            if new.metadata.name == self._away:
                self._was_missed = True
            else:
                why = next(each.message for each in new.status.conditions if each.type == READY)
                self._not_ready.append(f"{new.metadata.name}, while {self._away or 'none'} was away: {why}")

    async def _until(self, missing: Callable[[], str]) -> None:
        async def ask() -> str:
            return missing()

        await wait_until(ask, what="the five stacks", timeout=TIMEOUT, interval=0.1)

    def _howbectl(self, line: str) -> Awaitable[str]:
        return asyncio.to_thread(self._cluster.howbectl, *line.split())

    def _shell(self, name: str, script: str) -> Awaitable[str]:
        return asyncio.to_thread(self._cluster.shell, name, script)


@asynccontextmanager
async def five_stacks(cluster: VolumeCluster) -> AsyncIterator[FiveStacks]:
    """Yield the installation while its clients write. Its registry has moved all tags, and is then gone."""
    async with AsyncExitStack() as scope:
        made = FiveStacks(cluster, await scope.enter_async_context(cluster.open_client()))
        for informer in (made.nodes, made.pods, made.volumes):
            scope.callback(asyncio.create_task(informer.run()).cancel)
        scope.callback(made.witness.close)
        for name in cluster.guests:
            made.witness.follow(name)
        with running_registry(cluster.lab.topology.host_link_address) as registry:
            await asyncio.to_thread(registry.allow_on, cluster.lab)
            await made.deploy(registry)
            await made.move_tags(registry)
        for each, recorder in made.recorders.items():
            scope.enter_context(recorder.recording(_interval(each)))
        yield made


def _interval(endpoint: Endpoint) -> float:
    return _DATABASE_INTERVAL if endpoint.is_database else _WEB_INTERVAL


def _publish(registry: Registry, version: str) -> list[str]:
    files = {"version": version.encode(), "application": stacks.APPLICATION.encode()}
    return [registry.publish(name, source, files=files) for name, source in stacks.IMAGES.items()]


def _is_ready(obj: Node | Pod) -> bool:
    return conditions.is_true(obj.status.conditions, READY)


def _service_of(pod: Pod) -> tuple[str, str]:
    return pod.metadata.namespace, pod.spec.containers[0].name
