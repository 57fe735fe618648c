from __future__ import annotations

from collections.abc import Iterator

import pytest

from h9s.kubelet.pod_workers import port_conflicts
from tests.unit.kubelet.world import NodeWithPod, assigned_pod

NGINX = b"nginx: [emerg] bind() to 0.0.0.0:80 failed (98: Address already in use)\n"


@pytest.fixture
def world() -> Iterator[NodeWithPod]:
    made = NodeWithPod(assigned_pod())
    made.runtime.has_own_network = False
    yield made
    made.close()


def told(world: NodeWithPod) -> list[str]:
    return [message for _, reason, message in world.recorder.events if reason == "AddressInUse"]


def end(world: NodeWithPod, *output: bytes, code: int = 1, after: float = 1.0) -> None:
    world.settle()
    run = world.run_of().id
    for line in output:
        world.runtime.write(run, line)
    world.clock.now += after
    world.runtime.exit(run, code)
    world.settle()


@pytest.mark.parametrize(
    "words",
    [
        NGINX,
        b"OSError: [Errno 98] Address already in use\n",
        b"listen tcp 0.0.0.0:80: bind: address already in use\n",
        b"Error: listen EADDRINUSE: address already in use :::80\n",
    ],
)
def test_a_port_conflict_causes_an_event_with_the_pods_address(world, words):
    end(world, b"hello\n", words)
    (message,) = told(world)
    assert words.decode().strip() in message
    assert world.status.pod_ip in message


def test_there_is_one_event_for_each_run(world):
    end(world, NGINX)
    world.settle()
    assert len(told(world)) == 1


def test_other_failures_cause_no_port_conflict_event(world):
    end(world, b"out of cheese\n")
    assert told(world) == []


def test_long_or_successful_runs_are_no_port_conflict(world):
    end(world, NGINX, after=60.0)
    end(world, NGINX, code=0)
    assert told(world) == []


def test_there_are_no_port_conflicts_if_pods_have_their_own_network(world):
    world.runtime.has_own_network = True
    end(world, NGINX)
    assert told(world) == []


def test_a_long_complaint_is_cut():
    assert len(port_conflicts.find_address_in_use("x" * 1000 + " address already in use" + "y" * 1000)) == 200
