"""A world with nodes, one DaemonSet and its controller, to be run step by step."""

from __future__ import annotations

import copy
import random
from collections.abc import Callable

from h9s._pb import apps_pb2, core_pb2, meta_pb2, placement_pb2
from h9s.api.objects import is_controlled_by
from h9s.api.workloads import pods
from h9s.controllers.daemon_set.decide import ObservedDaemonSet, decide
from h9s.controllers.daemon_set.nodes import intended_node_of, suitability
from h9s.controllers.decision import Decision
from h9s.errors import H9sError
from h9s.syntax import int_or_string
from tests.unit.controllers.world import ModelCluster, pod_template, set_ready

#: Pods of this image never become ready.
BROKEN = "broken"


class DaemonSetWorld(ModelCluster):
    """The DaemonSet is `agent` in namespace `default`; the nodes are `n0`, `n1`..."""

    def __init__(self, nodes: int = 3, *, surge: int | str = 0, unavailable: int | str = 1) -> None:
        super().__init__()
        for index in range(nodes):
            self.add_node(f"n{index}")
        rolling = apps_pb2.RollingUpdateDaemonSet(
            max_surge=int_or_string.of(surge), max_unavailable=int_or_string.of(unavailable)
        )
        self.put(
            apps_pb2.DaemonSet(
                metadata=meta_pb2.ObjectMeta(name="agent", generation=1),
                spec=apps_pb2.DaemonSetSpec(
                    selector=meta_pb2.LabelSelector(match_labels={"app": "agent"}),
                    template=pod_template("agent"),
                    revision_history_limit=10,
                    update_strategy=apps_pb2.DaemonSetUpdateStrategy(
                        type="RollingUpdate", rolling_update=rolling
                    ),
                ),
            )
        )

    # -- reading

    @property
    def agent(self) -> apps_pb2.DaemonSet:
        found = self.get(apps_pb2.DaemonSet, "agent")
        assert found is not None
        return found

    def own(self) -> list[core_pb2.Pod]:
        return [pod for pod in self.all(core_pb2.Pod) if is_controlled_by(pod, self.agent)]

    def on(self, node: str) -> list[core_pb2.Pod]:
        return [pod for pod in self.own() if intended_node_of(pod) == node]

    def active_on(self, node: str) -> list[core_pb2.Pod]:
        return [pod for pod in self.on(node) if pods.is_active(pod)]

    def wanted(self, *, at: int = -1) -> list[str]:
        template, nodes = self.agent.spec.template, self.all(core_pb2.Node, at=at)
        return [node.metadata.name for node in nodes if suitability(template, node).should_run]

    def images(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for pod in self.own():
            if pods.is_active(pod):
                found.setdefault(intended_node_of(pod), []).append(pod.spec.containers[0].image)
        return found

    def serves(self, node: str) -> bool:
        return any(pods.is_active(pod) and pods.is_ready(pod) for pod in self.on(node))

    def unavailable(self) -> int:
        return sum(not self.serves(node) for node in self.wanted())

    # -- users

    def add_node(self, name: str) -> None:
        self.put(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=name, labels={"name": name})))

    def edit_node(self, name: str, edit: Callable[[core_pb2.Node], object]) -> None:
        node = self.get(core_pb2.Node, name)
        assert node is not None
        self.change(node, edit)

    def taint(self, name: str, effect: str) -> None:
        taint = placement_pb2.Taint(key="dedicated", value="x", effect=effect)
        self.edit_node(name, lambda node: node.spec.taints.append(taint))

    def untaint(self, name: str) -> None:
        self.edit_node(name, lambda node: node.spec.ClearField("taints"))

    def edit(self, edit: Callable[[apps_pb2.DaemonSet], object]) -> None:
        self.change(self.agent, edit)

    def set_image(self, image: str) -> None:
        self.edit(lambda agent: setattr(agent.spec.template.spec.containers[0], "image", image))

    # -- the controller

    def decision(self, *, at: int = -1) -> Decision:
        found = self.get(apps_pb2.DaemonSet, "agent", at=at)
        assert found is not None
        return decide(
            ObservedDaemonSet(
                daemon_set=found,
                nodes=tuple(self.all(core_pb2.Node, at=at)),
                pods=tuple(self.all(core_pb2.Pod, at=at)),
                revisions=tuple(self.all(apps_pb2.ControllerRevision, at=at)),
                now=self.now,
            )
        )

    def step(self) -> Decision:
        decision = self.decision()
        self.commit(decision.operations)
        return decision

    def settle(self, limit: int = 300) -> None:
        """Everybody works until nothing is left to do."""
        rng = random.Random(0)
        for _ in range(limit):
            before = self.revision
            self.now += 10
            self.step()
            self.run_pods(rng, eager=True)
            if self.revision == before:
                return
        raise AssertionError("it does not settle")

    # -- nodes

    def advance_pod(self, pod: core_pb2.Pod, node: str) -> None:
        node = intended_node_of(pod) or node
        if not pod.metadata.HasField("deletion_timestamp"):
            if pods.is_terminal(pod) or self.get(core_pb2.Node, node) is None:
                return
            if pod.spec.node_name and pod.spec.containers and pod.spec.containers[0].image == BROKEN:
                return
        super().advance_pod(pod, node)

    def crash(self, pod: core_pb2.Pod) -> None:
        changed = copy.deepcopy(pod)
        set_ready(changed, now=self.now, ready=False)
        self.put(changed)

    def recover(self) -> None:
        """All pods that are not ready, and can be, become so."""
        for pod in self.own():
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


def try_commit(world: DaemonSetWorld, decision: Decision) -> bool:
    """Whether it went through and did something."""
    try:
        world.commit(decision.operations)
    except H9sError:
        return False
    return bool(decision.operations)
