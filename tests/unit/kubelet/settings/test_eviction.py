"""Reserves and thresholds."""

from __future__ import annotations

import pytest

from h9s.errors import UsageError
from h9s.kubelet.settings.eviction import GI, MI, Signal, eviction_policy


@pytest.mark.parametrize(
    ("capacity", "server", "worker"),
    [(920, 268, 308), (4096, 3203, 3331), (65536, 62748, 62876), (420, 84, 84)],
)
def test_a_server_keeps_more_memory_than_a_worker_and_a_small_machine_still_takes_pods(
    capacity, server, worker
):
    assert eviction_policy(is_server=True).allocatable("memory", capacity * MI) == server * MI
    assert eviction_policy().allocatable("memory", capacity * MI) == worker * MI


def test_the_threshold_of_a_disk_does_not_grow_with_it_for_ever():
    policy = eviction_policy()
    assert policy.threshold(Signal.NODE_BYTES, 4 * GI) == GI
    assert policy.threshold(Signal.NODE_BYTES, 30 * GI) == 3 * GI
    assert policy.threshold(Signal.IMAGE_BYTES, 4096 * GI) == 5 * GI


def test_on_somebodys_own_computer_the_disk_may_be_nearly_full_and_pods_are_not_bounded():
    policy = eviction_policy(is_guest=True)
    assert (policy.threshold(Signal.NODE_BYTES, 256 * GI), policy.bounds_pods) == (512 * MI, False)
    assert eviction_policy().bounds_pods
    assert not eviction_policy(enforce_node_allocatable="none").bounds_pods


def test_a_reserve_that_leaves_pods_nothing_gives_way_to_the_default():
    policy = eviction_policy(system_reserved="memory=2Gi")
    assert [policy.leaves_nothing("memory", size * GI) for size in (2, 3)] == [True, False]
    assert policy.allocatable("memory", 2 * GI) == eviction_policy().allocatable("memory", 2 * GI)


def test_a_setting_changes_only_what_it_names():
    policy = eviction_policy(
        system_reserved="cpu=0.5, memory=25%", eviction_hard="memory.available<0,nodefs.available<15%"
    )
    assert policy.allocatable("cpu", 4000) == 3500
    assert policy.allocatable("memory", 4 * GI) == 3 * GI
    assert policy.allocatable("ephemeral-storage", 100 * GI) == 84 * GI
    assert policy.threshold(Signal.IMAGE_BYTES, 100 * GI) == 5 * GI


@pytest.mark.parametrize(
    ("name", "value", "words"),
    [
        ("system_reserved", "ram=1Gi", "one of cpu, memory"),
        ("system_reserved", "memory=much", "system reserved: memory: "),
        ("system_reserved", "memory=-1", "negative"),
        ("eviction_hard", "memory.available=1Gi", "NAME<AMOUNT"),
        ("eviction_hard", "nodefs.available<100%", "leaves nothing"),
        ("eviction_pressure_transition_period", "soon", "transition period"),
        ("enforce_node_allocatable", "all", "there are pods, none"),
    ],
)
def test_a_bad_setting_is_refused(name, value, words):
    with pytest.raises(UsageError, match=words):
        eviction_policy(**{name: value})
