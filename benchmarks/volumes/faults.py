"""PostgreSQL on a replicated volume, with a client that records every commit, while machines go away."""

from __future__ import annotations

import asyncio
import subprocess
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from benchmarks.report import Result, at_most, median
from benchmarks.volumes.records import NAME, applied, await_objects, is_whole, mounted_on
from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.postgres import postgres_manifest, recording_commits
from cluster.lab.bare.volume_cluster import TIMEOUT, VolumeCluster, make_leader
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.client.client import Client
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_POD = f"{NAME}-0"
_COMMITS = 20
#: A new leader gives all nodes extra time, which one that has led for long does not.
REST_SECONDS = 10.0
_POWER = "power cut of {}, until {}"
_LEADER, _FOLLOWER, _COMMIT = "Raft's leader", "a follower", "the next commit"
_PAUSE = "pause of writes when the second copy is lost"
_DRAIN = "drain, from the old container's end to the new one's start"
_AIMS = {_PAUSE: 6.0, _DRAIN: 3.0} | {_POWER.format(role, _COMMIT): 12.0 for role in (_LEADER, _FOLLOWER)}


@dataclass(frozen=True)
class _Trial:
    """Each fault is mended at its end, and returns seconds by what they measure."""

    cluster: VolumeCluster
    client: Client
    recorder: CommitRecorder
    primary: str
    peer: str

    async def pause(self) -> dict[str, float]:
        begin = _CLOCK.monotonic()
        # The primary cannot tell this from a loss of power, and it saves a boot.
        self.cluster.lab.cut(self.peer)
        try:
            self.recorder.await_commits(_COMMITS)
            return {_PAUSE: self.recorder.longest_pause(begin)}
        finally:
            self.cluster.lab.mend(self.peer)

    async def drain(self) -> dict[str, float]:
        old, begin = await self._running(_POD, self.primary), _CLOCK.monotonic()
        try:
            self.cluster.howbectl("drain", self.primary, "--ignore-daemonsets")
            new = await self._running(_POD, self.peer)
            self.recorder.await_commits(_COMMITS)
            pause = self.recorder.longest_pause(begin)
        finally:
            self.cluster.howbectl("uncordon", self.primary)
        return {
            _DRAIN: self._moment_of("start", new) - self._moment_of("die", old),
            "drain, pause of writes": pause,
        }

    async def power(self) -> dict[str, float]:
        return await self._power(_FOLLOWER, leader=self.peer)

    async def power_of_leader(self) -> dict[str, float]:
        return await self._power(_LEADER, leader=self.primary)

    async def _power(self, role: str, *, leader: str) -> dict[str, float]:
        await make_leader(self.client, leader)
        await asyncio.sleep(REST_SECONDS)
        begin = _CLOCK.monotonic()
        self.cluster.cut_power(self.primary)
        try:
            await await_objects(self.client, ReplicatedVolume, lambda each: mounted_on(each) == self.peer)
            mounted = _CLOCK.monotonic()
            new = await self._running(_POD, self.peer)
            self.recorder.await_commits(_COMMITS)
            return {
                _POWER.format(role, _COMMIT): self.recorder.longest_pause(begin),
                _POWER.format(role, "the mount is reported"): mounted - begin,
                _POWER.format(role, "the container starts"): self._moment_of("start", new) - begin,
            }
        finally:
            self.cluster.power_on(self.primary)

    async def start_plain_pod(self) -> float:
        """The seconds from its creation to its container's start, on the peer."""
        pod = Pod()
        pod.metadata.name, pod.metadata.namespace = f"{NAME}-plain", "default"
        pod.spec.node_name, pod.spec.termination_grace_period_seconds = self.peer, 1
        pod.spec.containers.add(
            name="plain", image="postgres", image_pull_policy="Never", command=["sleep", "600"]
        )
        begin = _CLOCK.monotonic()
        await self.client.create(pod)
        try:
            return self._moment_of("start", await self._running(pod.metadata.name, self.peer)) - begin
        finally:
            self.cluster.howbectl("delete", "pod", pod.metadata.name)

    async def _running(self, name: str, node: str) -> Pod:
        def runs(pod: Pod) -> bool:
            return (pod.metadata.name, pod.spec.node_name, pod.status.phase) == (name, node, "Running")

        return (await await_objects(self.client, Pod, runs))[0]

    def _moment_of(self, event: str, pod: Pod) -> float:
        """When Docker saw this of the container, by this machine's clock. A status has only whole seconds."""
        node, container = pod.spec.node_name, pod.status.container_statuses[0].container_id.split("/")[-1]
        options = f"-f container={container} -f event={event} --format '{{{{.TimeNano}}}}'"
        # Docker would round `--until 0s` down to a whole second, and miss the latest events.
        nanoseconds = int(
            self.cluster.shell(node, f"docker events --since 1 --until $(date +%s.%N) {options}")
        )
        ask = self.cluster.lab.command(node, ["sh", "-c", "date +%s.%N;" * 5])
        with subprocess.Popen(ask, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as clock:
            return nanoseconds / 1e9 + min(_CLOCK.monotonic() - float(line) for line in clock.stdout or ())


TRIALS = {
    "pause": _Trial.pause,
    "drain": _Trial.drain,
    "power": _Trial.power,
    "leader": _Trial.power_of_leader,
}


async def measure_faults(cluster: VolumeCluster, trials: Sequence[str], rounds: int) -> list[Result]:
    """Run each of these `TRIALS` so often, on one database."""
    seconds, recorders = defaultdict(list), []
    async with applied(cluster, postgres_manifest(NAME, name=NAME)) as client:
        for name in (each for each in trials for _ in range(rounds)):
            await await_objects(
                client, Node, lambda each: not conditions.is_true(each.status.conditions, READY), 0
            )
            (record,) = await await_objects(client, ReplicatedVolume, is_whole)
            # A client that gave up its session during a pause would add the time for a new one.
            patience = {"answer_seconds": TIMEOUT} if name == "pause" else {}
            with recording_commits(cluster, NAME, **patience) as recorder:
                recorders.append(recorder)
                recorder.await_commits(_COMMITS)
                primary = (await client.get(Pod, _POD)).spec.node_name
                (peer,) = {each.node_name for each in record.status.copies} - {primary}
                trial = _Trial(cluster, client, recorder, primary, peer)
                for what, value in (await TRIALS[name](trial)).items():
                    seconds[what].append(value)
            if name == "drain":
                seconds["start of a pod without a volume"].append(await trial.start_plain_pod())
        lost = sum(len(each.missing_rows()) for each in recorders)
    return [
        *results_of(seconds, _AIMS),
        Result("confirmed writes", sum(len(each.commits) for each in recorders), "rows"),
        at_most("confirmed writes lost", lost, "rows", 0),
    ]


def results_of(seconds: Mapping[str, Sequence[float]], aims: Mapping[str, float]) -> list[Result]:
    """The median and the worst of each. An aim is met only if every round has met it. Pure."""
    results = []
    for what, values in seconds.items():
        worst = f"{what}: worst", max(values), "s"
        results.append(Result(f"{what}: median", median(values), "s"))
        results.append(at_most(*worst, aims[what]) if what in aims else Result(*worst))
    return results
