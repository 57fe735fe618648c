"""A world with one StatefulSet and its controller, to be run step by step."""

from __future__ import annotations

import copy
import random
from collections.abc import Callable

from h9s._pb import apps_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s.api.objects import is_controlled_by
from h9s.api.workloads import pods
from h9s.controllers.decision import Decision
from h9s.controllers.stateful_set.decide import ObservedStatefulSet, decide
from h9s.controllers.stateful_set.identity import ordinal_in, ordinals
from h9s.errors import H9sError
from h9s.syntax import int_or_string
from tests.unit.controllers.world import ModelCluster, pod_template, set_ready

#: Pods of this image never become ready.
BROKEN = "broken"


class StatefulSetWorld(ModelCluster):
    """The StatefulSet is `db` in namespace `default`."""

    def __init__(
        self,
        replicas: int = 3,
        *,
        parallel: bool = False,
        max_unavailable: int | str | None = None,
        claims: tuple[str, ...] = (),
        image: str = "v1",
    ) -> None:
        super().__init__()
        rolling = apps_pb2.RollingUpdateStatefulSetStrategy(partition=0)
        if max_unavailable is not None:
            rolling.max_unavailable.CopyFrom(int_or_string.of(max_unavailable))
        templates = [
            volumes_pb2.PersistentVolumeClaim(
                metadata=meta_pb2.ObjectMeta(name=name),
                spec=volumes_pb2.PersistentVolumeClaimSpec(access_modes=["ReadWriteOnce"]),
            )
            for name in claims
        ]
        self.put(
            apps_pb2.StatefulSet(
                metadata=meta_pb2.ObjectMeta(name="db", generation=1),
                spec=apps_pb2.StatefulSetSpec(
                    replicas=replicas,
                    service_name="db",
                    selector=meta_pb2.LabelSelector(match_labels={"app": "db"}),
                    template=pod_template("db", image),
                    pod_management_policy="Parallel" if parallel else "OrderedReady",
                    revision_history_limit=10,
                    update_strategy=apps_pb2.StatefulSetUpdateStrategy(
                        type="RollingUpdate", rolling_update=rolling
                    ),
                    volume_claim_templates=templates,
                ),
            )
        )

    # -- reading

    @property
    def db(self) -> apps_pb2.StatefulSet:
        found = self.get(apps_pb2.StatefulSet, "db")
        assert found is not None
        return found

    def own(self) -> dict[int, core_pb2.Pod]:
        return {
            ordinal: pod
            for pod in self.all(core_pb2.Pod)
            if is_controlled_by(pod, self.db) and (ordinal := ordinal_in(pod.metadata.name, "db")) is not None
        }

    def images(self) -> dict[int, str]:
        return {ordinal: pod.spec.containers[0].image for ordinal, pod in self.own().items()}

    def is_available(self, ordinal: int) -> bool:
        pod = self.own().get(ordinal)
        return pod is not None and pods.is_active(pod) and pods.is_ready(pod)

    def unavailable(self) -> int:
        return sum(not self.is_available(ordinal) for ordinal in ordinals(self.db))

    # -- users

    def edit(self, edit: Callable[[apps_pb2.StatefulSet], object]) -> None:
        self.change(self.db, edit)

    def set_image(self, image: str) -> None:
        self.edit(lambda db: setattr(db.spec.template.spec.containers[0], "image", image))

    def scale(self, replicas: int) -> None:
        self.edit(lambda db: setattr(db.spec, "replicas", replicas))

    def set_partition(self, partition: int) -> None:
        self.edit(lambda db: setattr(db.spec.update_strategy.rolling_update, "partition", partition))

    # -- the controller

    def decision(self, *, at: int = -1) -> Decision:
        found = self.get(apps_pb2.StatefulSet, "db", at=at)
        assert found is not None
        return decide(
            ObservedStatefulSet(
                stateful_set=found,
                pods=tuple(self.all(core_pb2.Pod, at=at)),
                revisions=tuple(self.all(apps_pb2.ControllerRevision, at=at)),
                claims={
                    claim.metadata.name: claim for claim in self.all(volumes_pb2.PersistentVolumeClaim, at=at)
                },
                now=self.now,
            )
        )

    def step(self) -> Decision:
        decision = self.decision()
        self.commit(decision.operations)
        return decision

    def try_step(self, age: int) -> bool:
        """One that decides on a state that is so many revisions old; whether it went through."""
        decision = self.decision(at=max(1, self.revision - age))
        try:
            self.commit(decision.operations)
        except H9sError:
            return False
        return bool(decision.operations)

    def settle(self, limit: int = 300) -> None:
        """Everybody works until nothing is left to do."""
        rng = random.Random(0)
        for _ in range(limit):
            before = self.revision
            self.step()
            self.run_pods(rng, eager=True)
            if self.revision == before:
                return
        raise AssertionError("it does not settle")

    # -- nodes

    def advance_pod(self, pod: core_pb2.Pod, node: str) -> None:
        if pod.status.phase == "Failed" and not pod.metadata.HasField("deletion_timestamp"):
            return
        broken = bool(pod.spec.containers) and pod.spec.containers[0].image == BROKEN
        if broken and pod.spec.node_name and not pod.metadata.HasField("deletion_timestamp"):
            return
        super().advance_pod(pod, node)

    def crash(self, pod: core_pb2.Pod) -> None:
        changed = copy.deepcopy(pod)
        set_ready(changed, now=self.now, ready=False)
        self.put(changed)

    def recover(self) -> None:
        """All pods that are not ready, and can be, become so."""
        for pod in self.own().values():
            if (
                pod.spec.node_name
                and not pod.metadata.HasField("deletion_timestamp")
                and pod.spec.containers[0].image != BROKEN
                and pod.status.phase == "Running"
                and not pods.is_ready(pod)
            ):
                changed = copy.deepcopy(pod)
                set_ready(changed, now=self.now)
                self.put(changed)
