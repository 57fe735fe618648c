"""What the laboratory's tests stand on: pods on every host, who reaches whom, and load that counts every
failure."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import docker

from cluster.lab.laboratory import Laboratory
from cluster.slowness import scaled
from h9s._pb import core_pb2
from tests.e2e.support import ANSWER_SECONDS, until
from tests.lab.programs import LOAD, TALK
from tests.waiting import TIMEOUT_SECONDS, expiring

#: The hosts that share a link; what is behind the router has tests of its own.
NEAR = ("h1", "h2", "h3")
FAR = "h4"
#: How long a question waits where there may be no answer.
_ATTEMPT_SECONDS = expiring(2)
#: Constant load goes on until so many requests are answered, unless one fails.
_LEAST_REQUESTS = 200


@dataclass(frozen=True)
class Heard:
    """Who answered at one target, and what went wrong there."""

    names: frozenset[str]
    problems: tuple[str, ...]


def sandbox_pid(lab: Laboratory, pod: core_pb2.Pod) -> int:
    """A process of the pod's, as its host numbers it."""
    engine = docker.APIClient(lab.engine_address(pod.spec.node_name), version="1.40")
    try:
        return int(engine.inspect_container(container_of(pod))["State"]["Pid"])
    finally:
        engine.close()


def container_of(pod: core_pb2.Pod) -> str:
    """The id of its container in its host's engine."""
    return pod.status.container_statuses[0].container_id.removeprefix("docker://")


def in_pod_network(lab: Laboratory, pod: core_pb2.Pod, words: Sequence[str]) -> list[str]:
    """The command that runs one of the host's programs in a pod's network (not with the pod's files)."""
    return lab.command(
        pod.spec.node_name, ["nsenter", f"--target={sandbox_pid(lab, pod)}", "--net", "--", *words]
    )


async def run(command: Sequence[str], *, timeout: float = TIMEOUT_SECONDS) -> str:
    """Run a command that has to succeed; gives its output."""
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    async with asyncio.timeout(timeout):
        out, err = await process.communicate()
    assert process.returncode == 0, f"{' '.join(command)[:200]}: {out.decode()}{err.decode()}"
    return out.decode()


def _heard(text: str) -> dict[str, Heard]:
    said: Mapping[str, Any] = json.loads(text)
    return {target: Heard(frozenset(one["names"]), tuple(one["problems"])) for target, one in said.items()}


async def ask_from_pod(
    lab: Laboratory, pod: core_pb2.Pod, targets: Iterable[str], *, timeout: float = _ATTEMPT_SECONDS
) -> dict[str, Heard]:
    """What a pod hears at these targets, with its own files: names are asked for as the pod asks. `timeout`:
    how many seconds an answer may take."""
    command = ["docker", "exec", container_of(pod), "python3", "-c", TALK, str(timeout), *targets]
    return _heard(await run(lab.command(pod.spec.node_name, command)))


async def ask_from_host(lab: Laboratory, name: str, targets: Iterable[str]) -> dict[str, Heard]:
    """What a host hears at these targets."""
    return _heard(await run(lab.command(name, [sys.executable, "-c", TALK, str(_ATTEMPT_SECONDS), *targets])))


@dataclass(frozen=True)
class Expected:
    """Targets, and who has to be heard at each: all of these, and nobody else."""

    at: Mapping[str, frozenset[str]] = field(default_factory=dict)

    def missing_from(self, who: str, heard: Mapping[str, Heard]) -> list[str]:
        """What is not so, in words."""
        found = []
        for target, names in self.at.items():
            one = heard[target]
            if one.problems:
                found.append(f"{who} at {target}: {one.problems[0]}")
            elif one.names != names:
                found.append(f"{who} at {target} heard {sorted(one.names)}, not {sorted(names)}")
        return found

    def failures_in(self, who: str, heard: Mapping[str, Heard]) -> list[str]:
        """Questions that were not answered, or by somebody else. Not everybody has to be heard."""
        return [
            f"{who} at {target}: {one.problems or sorted(one.names)}"
            for target, one in heard.items()
            if one.problems or not one.names <= self.at[target]
        ]


async def await_talk(
    lab: Laboratory,
    pods: Sequence[core_pb2.Pod],
    expected: Expected,
    *,
    hosts: Sequence[str] = (),
    timeout: float = TIMEOUT_SECONDS,
) -> None:
    """Wait until every one of these pods and hosts hears at every target whom it has to."""

    async def missing() -> str:
        from_pods = await asyncio.gather(*(ask_from_pod(lab, pod, expected.at) for pod in pods))
        from_hosts = await asyncio.gather(*(ask_from_host(lab, name, expected.at) for name in hosts))
        found = []
        for pod, heard in zip(pods, from_pods, strict=True):
            found += expected.missing_from(f"{pod.metadata.name} on {pod.spec.node_name}", heard)
        for name, heard in zip(hosts, from_hosts, strict=True):
            found += expected.missing_from(name, heard)
        return "\n".join(found)

    await until(missing, "everybody to hear everybody", timeout=timeout)


async def check_no_failure(lab: Laboratory, pods: Sequence[core_pb2.Pod], expected: Expected) -> None:
    """Have these pods ask everything now: nothing may fail, however long a busy machine takes to answer."""
    answers = await asyncio.gather(
        *(ask_from_pod(lab, pod, expected.at, timeout=ANSWER_SECONDS) for pod in pods)
    )
    failures = [
        failure
        for pod, heard in zip(pods, answers, strict=True)
        for failure in expected.failures_in(pod.metadata.name, heard)
    ]
    assert failures == []


@dataclass
class Load:
    """What came of constant load; filled at its end."""

    answered: dict[str, int] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


@asynccontextmanager
async def constant_load(
    lab: Laboratory, pod: core_pb2.Pod, address: str, port: int, *, threads: int = 8, pause: float = 0.02
) -> AsyncIterator[Load]:
    """Ask from a pod's network, a new connection each time, at least as long as the block runs."""
    numbers = (port, threads, pause, scaled(10), _LEAST_REQUESTS)
    words = [sys.executable, "-c", LOAD, address, *map(str, numbers)]
    process = await asyncio.create_subprocess_exec(
        *in_pod_network(lab, pod, words), stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE
    )
    load = Load()
    try:
        assert process.stdin is not None
        assert process.stdout is not None
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert await process.stdout.readline() == b"begun\n"
        yield load
        process.stdin.close()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            result = json.loads(await process.stdout.read())
        load.answered, load.problems = result["answered"], result["problems"]
    finally:
        if process.returncode is None:
            process.stdin.close() if process.stdin else None
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await process.wait()


def own_tables(lab: Laboratory, name: str) -> list[str]:
    """h9s's tables in a host's nftables, as nft names them."""
    listed = json.loads(lab.run(name, "nft", "-j", "list", "tables"))["nftables"]
    tables = [one["table"] for one in listed if "table" in one]
    return [f"{one['family']} {one['name']}" for one in tables if one["name"].startswith("h9s")]
