"""Whatever happens to claims, volumes, pods and nodes, and however old the states that decisions are
made on: nothing is bound twice, nothing is given up that is in use, and it all comes to rest."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.api.volumes import storage
from tests.builders.volumes import Claim, Volume, make_claim, make_volume
from tests.unit.controllers.storage_world import StorageWorld, pod_using, storage_node

SIZES = ["1Gi", "2Gi", "3Gi"]
CLASSES = ["manual", "", "local-path", None, "missing"]


class History:
    """Random things happen; what must never be is looked at after each."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.world = StorageWorld()
        #: The volume that each claim (by uid) was first seen bound to.
        self.volumes: dict[str, str] = {}

    def play(self, steps: int) -> None:
        for _ in range(steps):
            self.rng.choice([self.decide, self.decide, self.decide, self.act])()
            self.check()

    def decide(self) -> None:
        """One decision, on the state of now or of a while ago."""
        world = self.world
        at = -1 if self.rng.random() < 0.5 else self.rng.randint(max(0, world.revision - 8), world.revision)
        decisions = [each for each in world.decisions(at=at) if each.operations]
        if decisions:
            world.carry_out(self.rng.choice(decisions))
        world.release_directories()

    def act(self) -> None:
        """What users, the scheduler and nodes do."""
        rng, world = self.rng, self.world
        name = rng.choice(["a", "b", "c"])
        claims, volumes = world.all(Claim), world.all(Volume)
        match rng.randrange(9):
            case 0 if world.get(Claim, name) is None:
                world.put(make_claim(name, rng.choice(SIZES), rng.choice(CLASSES)))
            case 1 if world.get(Volume, name) is None:
                policy = rng.choice(["Retain", "Delete"])
                world.put(make_volume(name, rng.choice(SIZES), rng.choice(["manual", ""]), policy))
            case 2 if claims:
                world.delete(rng.choice(claims))
            case 3 if volumes:
                world.delete(rng.choice(volumes))
            case 4 if world.get(core_pb2.Pod, name) is None:
                world.put(pod_using(name, rng.choice("abc"), node=rng.choice(["n1", ""])))
            case 5 if world.all(core_pb2.Pod):
                world.remove(rng.choice(world.all(core_pb2.Pod)))
            case 6 if claims:
                claim = rng.choice(claims)
                if not claim.spec.volume_name:
                    world.select(claim.metadata.name, rng.choice(["n1", "n2"]))
            case 7:
                node = world.get(core_pb2.Node, "n2")
                if node is None:
                    world.put(storage_node("n2"))
                else:
                    world.remove(node)
            case 8 if volumes:
                world.remove(rng.choice(volumes))

    def check(self) -> None:
        bound: dict[str, str] = {}
        for claim in self.world.all(Claim):
            uid, name = claim.metadata.uid, claim.spec.volume_name
            if not name:
                assert uid not in self.volumes
                continue
            assert self.volumes.setdefault(uid, name) == name
            volume = self.world.get(Volume, name)
            if claim.status.phase == "Bound" and volume is not None:
                assert name not in bound
                bound[name] = uid


@settings(max_examples=300, deadline=None)
@given(st.integers(0, 10**9), st.integers(1, 60))
def test_no_volume_has_two_claims_and_no_claim_changes_its_volume(seed, steps):
    History(seed).play(steps)


@settings(max_examples=200, deadline=None)
@given(st.integers(0, 10**9), st.integers(1, 60))
def test_it_comes_to_rest_and_everything_that_can_be_bound_is(seed, steps):
    history = History(seed)
    history.play(steps)
    world = history.world
    world.settle()
    assert all(not each.operations for each in world.decisions())
    free = [each for each in world.all(Volume) if each.status.phase == "Available"]
    for claim in world.all(Claim):
        if claim.metadata.HasField("deletion_timestamp"):
            assert world.users(claim.metadata.name)
        elif not claim.spec.volume_name and storage.class_of(claim) in ("manual", ""):
            sizes = {
                each.spec.capacity["storage"]
                for each in free
                if each.spec.storage_class_name == storage.class_of(claim)
            }
            assert all(size < claim.spec.resources.requests["storage"] for size in sizes)
    for volume in world.all(Volume):
        if volume.status.phase == "Bound" and not volume.metadata.HasField("deletion_timestamp"):
            owner = world.get(Claim, volume.spec.claim_ref.name)
            assert owner is not None
            assert owner.spec.volume_name == volume.metadata.name


@settings(max_examples=200, deadline=None)
@given(st.integers(0, 10**9), st.integers(1, 40))
def test_volumes_and_claims_in_use_are_not_deleted(seed, steps):
    """Whatever decision is made, however late: no claim that a placed pod uses goes, and no volume whose
    claim is there."""
    history = History(seed)
    history.play(steps)
    world = history.world
    for at in range(max(0, world.revision - 6), world.revision + 1):
        for decision in world.decisions(at=at):
            states = list(world.states)
            if world.carry_out(decision):
                assert_nothing_in_use_went(world, len(states) - 1)
            world.states[:] = states


def assert_nothing_in_use_went(world: StorageWorld, before: int) -> None:
    there = {claim.metadata.uid for claim in world.all(Claim)}
    for claim in world.all(Claim, at=before):
        used = any(
            not pod.metadata.HasField("deletion_timestamp")
            for pod in world.users(claim.metadata.name, at=before)
        )
        # A decision on an old state may not have seen a pod that came since; the scheduler's own commit
        # keeps a claim that is being deleted from getting one.
        if used and not claim.metadata.HasField("deletion_timestamp"):
            assert claim.metadata.uid in there
    for volume in world.all(Volume, at=before):
        ref = volume.spec.claim_ref
        owner = world.get(Claim, ref.name, at=before) if ref.name else None
        if (
            owner is not None
            and owner.metadata.uid == ref.uid
            and owner.spec.volume_name == volume.metadata.name
        ):
            now = world.get(Volume, volume.metadata.name)
            assert now is not None
            if not volume.metadata.HasField("deletion_timestamp"):
                assert not now.metadata.HasField("deletion_timestamp")
