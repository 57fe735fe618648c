"""Replicated volumes keep their promises under faults, and need each of their safety rules for that.
H9S_SIM_SEEDS chooses the seeds, as in `test_seeds.py`."""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Generator
from typing import Any

import pytest
from click.testing import CliRunner

from cluster.sim.__main__ import main
from cluster.sim.volumes import drbd
from cluster.sim.volumes.drbd import Disk, Drbd
from cluster.sim.volumes.faults import inject
from cluster.sim.volumes.node import Copy, Node
from cluster.sim.volumes.simulation import STORIES, Life, run_seed
from cluster.sim.volumes.world import ViolationError
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication_records
from h9s.api.volumes.replication import current_nodes
from h9s.client.objects import undo
from h9s.controllers.replication import failover, placement
from h9s.kubelet.replication import decide
from h9s.kubelet.replication.observed import Observed
from tests.sim.seeds import CHUNKS

LOSS = "confirmed write|second writer|last good copy"
real_handle, real_set_bitmap = Copy.handle, Disk.set_bitmap


def always(answer: bool) -> Callable[..., bool]:
    return lambda *_: answer


def was_ever_proven(seen: Observed, record: ReplicatedVolume) -> bool:
    return any(each.attachment for each in record.status.copies if each.node_name == seen.node)


def write_only_news(own: Copy, device: Drbd) -> Generator[None, None, bool]:
    if own.world.reaches_store(own.node.name) and current_nodes(own.world.records[own.data.name]) == [
        own.node.name
    ]:
        return True
    return (yield from real_handle(own, device))


def keep_generation(disk: Disk, generation: int) -> None:
    if disk.bitmap != drbd.ZEROS:
        real_set_bitmap(disk, generation)


#: By rule: what takes it out, the story that needs it, and what then goes wrong.
MUTATIONS: dict[str, tuple[tuple[object, str, Any], str, str]] = {
    "is_proven": ((decide, "is_proven", was_ever_proven), "own-disk", LOSS),
    "has_every_write": ((decide, "has_every_write", always(True)), "own-disk", LOSS),
    "is_disconnected": ((decide, "is_disconnected", always(True)), "late-takeover", LOSS),
    "may_have_asked_to_lead": (
        (decide, "may_have_asked_to_lead", lambda seen, record, _: decide.is_proven(seen, record)),
        "rebooted-successor",
        LOSS,
    ),
    "is_noted": ((decide, "is_noted", always(True)), "old-backup", LOSS),
    "from_backup": ((replication_records, "from_backup", lambda record: record), "old-backup", LOSS),
    "the handler always writes": ((Copy, "handle", write_only_news), "late-proof", LOSS),
    "kill before thaw": ((Node, "kill_pod", always(False)), "deposed", LOSS),
    "freeze without data": ((drbd, "RESOURCE_OPTIONS", ()), "disk-and-link", LOSS),
    "a resync ends the count from zeros": ((Disk, "set_bitmap", keep_generation), "misled-replacement", LOSS),
    "rolled_back": ((replication_records, "rolled_back", lambda *_: None), "rolled-back-primary", LOSS),
    "undo": ((undo, "ReplicatedVolume", None), "undo", "converge"),
}


@pytest.mark.parametrize("seeds", CHUNKS, ids=lambda seeds: f"{seeds[0]}..{seeds[-1]}")
def test_all_invariants_hold(seeds: range) -> None:
    for seed in seeds:
        assert not run_seed(seed).failures, f"replay with: ./scripts/sim --volumes --seeds {seed}"


@pytest.mark.parametrize("rule", MUTATIONS)
def test_a_seed_fails_without_the_rule(rule: str) -> None:
    mutation, story, harm = MUTATIONS[rule]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(*mutation)
        results = (run_seed(seed, STORIES[story]) for seed in range(300))
        failed = next((each for each in results if re.search(harm, "".join(each.failures))), None)
    assert failed is not None
    assert not run_seed(failed.seed, STORIES[story]).failures


@pytest.mark.parametrize("old", ["", "a", "b", "ab"], ids=lambda nodes: f"old metadata on {nodes or 'none'}")
def test_a_new_volume_begins_alone_and_meets_its_peer_after_a_reboot(old: str) -> None:
    for seed in range(3):
        life = Life(seed)
        world, data, nodes = life.world, life.cluster.volumes[0], life.cluster.nodes
        world.troubles.update({("old", name): 10**6 for name in old})
        world.troubles.update({("power", name): 500 for name in "bc"})
        for fault in ("grow", "power"):
            for _ in range(220):
                world.advance()
            inject(life.cluster, fault, nodes["a"], 2)
        assert data.confirmed
        life.settle()
        assert not life.totals
        assert len(current_nodes(world.records[data.name])) == 2


def test_the_command_repeats_a_seed_exactly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.sim.__main__.silence_logs", lambda: None)
    result = CliRunner().invoke(main, ["--volumes", "--seeds", "5", "--processes", "1", "--trace"])
    assert result.exit_code == 0
    assert "\n".join(run_seed(5).trace) in result.output


def test_the_known_limit_a_disk_that_fails_in_the_instant_before_a_blackout() -> None:
    """The peer confirms the write that the primary's disk has refused, and all power goes before it hears of
    that. If the disk then looks well, nothing on either machine tells which copy is the better one."""
    life = Life(1)
    life.settle()
    node = next(each for each in life.cluster.nodes.values() if each.running)
    own = node.copies[0]
    device = own.device
    assert device is not None
    assert device.peer is not None
    for side in (device.peer, device):
        while side.inbox:
            side.inbox.popleft()(side)
    own.write(breaks_disk=True)
    device.drop_disk()
    for side in (device.peer, device):
        side.inbox.popleft()(side)
    inject(life.cluster, "blackout", node, 1)
    with pytest.raises(ViolationError, match=LOSS):
        life.settle()


@pytest.mark.parametrize("tolerates", [True, False])
def test_the_pod_follows_its_volumes_to_a_node_that_is_low_on_disk(monkeypatch, tolerates: bool) -> None:
    if not tolerates:
        monkeypatch.setattr(failover, "is_kept_out_by_disk_pressure", always(False))
    for seed in range(4):
        life = Life(seed)
        life.settle()
        life.tell("pressure:1:9000 pressure:2:9000 10 power:0:9000 10")
        assert life.writes(300) == tolerates


@pytest.mark.parametrize(("takes_turns", "most"), [(True, 1), (False, 2)])
def test_a_move_leaves_one_volume_at_a_time_with_one_copy(monkeypatch, takes_turns: bool, most: int) -> None:
    if not takes_turns:
        monkeypatch.setattr(placement, "would_wait_for_resync", always(False))
    life = next(each for each in map(Life, range(20)) if len(each.cluster.volumes) == 2)
    life.settle()
    world, start = life.world, len(life.world.history)
    record = copy.deepcopy(world.records["v1"])
    (record.spec.node_name,) = life.cluster.nodes.keys() - set(current_nodes(record))
    world.store("a person", [record])
    life.settle()
    assert {each.status.primary for each in world.records.values()} == {record.spec.node_name}
    with_one_copy = [
        sum(len(current_nodes(each)) == 1 for each in state.values()) for state in world.history[start:]
    ]
    assert max(with_one_copy) == most
