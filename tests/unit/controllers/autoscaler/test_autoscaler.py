"""An autoscaler follows what pods use, within limits, and comes to rest."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import api_pb2, apps_pb2, autoscaling_pb2
from h9s.api.managed_fields import record_update
from h9s.api.objects import from_any
from h9s.client import Client
from h9s.config import ClientConfig
from h9s.controllers.autoscaler.controller import AutoscalerController
from h9s.controllers.cluster import Cluster
from h9s.testing.fake_api import FakeApi
from tests.unit.controllers.autoscaler.autoscaler_world import AutoscalerWorld, average_metric, cpu_metric

Behavior = autoscaling_pb2.HorizontalPodAutoscalerBehavior


def rules(
    *policies: tuple[str, int, int], window: int | None = None, select: str = ""
) -> autoscaling_pb2.HPAScalingRules:
    made = autoscaling_pb2.HPAScalingRules(select_policy=select)
    for kind, value, period in policies:
        made.policies.add(type=kind, value=value, period_seconds=period)
    if window is not None:
        made.stabilization_window_seconds = window
    return made


def test_usage_above_the_target_adds_replicas():
    world = AutoscalerWorld(2)
    world.use(100, 100)
    decision = world.step()
    assert world.replicas == 4
    assert [note.reason for note in decision.event_notes] == ["SuccessfulRescale"]
    assert world.status.desired_replicas == 4
    assert world.status.HasField("last_scale_time")
    assert world.reason("AbleToScale") == "SucceededRescale"
    assert world.reason("ScalingActive") == "ValidMetricFound"
    current = world.status.current_metrics[0].resource
    assert (current.name, current.current.average_utilization, current.current.average_value) == (
        "cpu",
        100,
        "100m",
    )


@pytest.mark.parametrize("each", [46, 50, 54, 55])
def test_near_the_target_nothing_is_done(each):
    world = AutoscalerWorld(2)
    world.use(each, each)
    world.step()
    assert world.replicas == 2


def test_an_average_value_can_be_the_target():
    world = AutoscalerWorld(2, metrics=(average_metric("100"),))
    world.use(200, 300)
    world.step()
    assert world.replicas == 5
    assert world.status.current_metrics[0].resource.current.average_value == "250"


def test_one_container_can_be_what_counts():
    metric = autoscaling_pb2.MetricSpec(type="ContainerResource")
    metric.container_resource.name, metric.container_resource.container = "cpu", "main"
    metric.container_resource.target.type = "Utilization"
    metric.container_resource.target.average_utilization = 50
    world = AutoscalerWorld(1, metrics=(metric,))
    world.use(100)
    world.step()
    assert world.replicas == 2
    assert world.status.current_metrics[0].container_resource.container == "main"


def test_of_several_metrics_the_one_that_calls_for_most_counts():
    world = AutoscalerWorld(2, metrics=(cpu_metric(100), average_metric("25")))
    world.use(100, 100)
    world.step()
    assert world.replicas == 8 - 2, "the default policy allows four more at a time"


def test_the_limits_hold():
    world = AutoscalerWorld(2, most=3)
    world.use(1000, 1000)
    world.step()
    assert world.replicas == 3
    world.step()
    assert world.reason("ScalingLimited") == "TooManyReplicas"
    outside = AutoscalerWorld(9, least=2, most=3)
    outside.use(*[50] * 9)
    outside.step()
    assert outside.replicas == 3


def test_replicas_are_removed_only_after_the_stabilization_window():
    world = AutoscalerWorld(4)
    world.use(10, 10, 10, 10)
    for _ in range(19):
        world.step()
        assert world.replicas == 4
        assert world.reason("AbleToScale") == "ScaleDownStabilized"
    for _ in range(3):
        world.step()
    assert world.replicas == 1


class HandClock:
    """Time as the test says."""

    def __init__(self) -> None:
        self.now = 1_700_000_000.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now


class MeasuringClient(Client):
    """What pods use is what the test says."""

    usages: Sequence[api_pb2.PodUsage] = ()

    async def usage(self, namespace: str = "", *, node_name: str = "") -> api_pb2.UsageResponse:
        return api_pb2.UsageResponse(pods=self.usages)


async def test_a_new_leader_drops_old_recommendations():
    world, clock = AutoscalerWorld(4), HandClock()
    world.now = int(clock.wall())
    world.use(10, 10, 10, 10)
    config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
    client = MeasuringClient(config, clock=clock, rng=random.Random(1), transport=FakeApi())
    pods, usages = world.measured()
    client.usages = tuple(usages.values())
    cluster = Cluster(client)
    for obj in (*world.states[-1].values(), *pods):
        cluster.cache.of(type(obj)).apply(("default", obj.metadata.name), obj)
    controller = AutoscalerController(cluster)

    async def scales() -> bool:
        decision = await controller.decide(("default", "web"))
        return any(isinstance(from_any(each.object), apps_pb2.Deployment) for each in decision.operations)

    controller.initial_keys()
    assert not await scales()
    clock.now += 1000
    controller.initial_keys()
    assert not await scales()
    clock.now += 301
    assert await scales()


def test_a_target_with_zero_replicas_is_not_scaled():
    world = AutoscalerWorld(0)
    world.step()
    assert world.replicas == 0
    assert world.reason("ScalingActive") == "ScalingDisabled"


def test_without_measurements_nothing_is_done():
    world = AutoscalerWorld(3)
    world.use(10, 10, 10)
    world.unmeasured = 3
    world.step()
    assert world.replicas == 3
    assert world.reason("ScalingActive") == "FailedGetResourceMetric"


def test_pods_that_request_nothing_have_no_utilization():
    world = AutoscalerWorld(2, request="0")
    world.use(10, 10)
    world.step()
    assert (world.replicas, world.reason("ScalingActive")) == (2, "FailedGetResourceMetric")


def test_an_unknown_metric_prevents_scaling_down():
    custom = autoscaling_pb2.MetricSpec(type="Pods")
    world = AutoscalerWorld(2, metrics=(custom, cpu_metric()))
    world.use(10, 10)
    world.step(400)
    assert (world.replicas, world.reason("ScalingActive")) == (2, "FailedGetResourceMetric")
    world.use(100, 100)
    world.step()
    assert world.replicas == 4


def test_pods_that_have_not_been_measured_hold_a_change_back():
    world = AutoscalerWorld(4)
    world.unmeasured = 2
    world.use(0, 0, 60, 60)
    world.step()
    assert world.replicas == 4, "were the others idle, there would be enough"


def test_pods_that_are_not_ready_count_as_idle_where_replicas_would_be_added():
    world = AutoscalerWorld(4)
    world.unready = 2
    world.use(80, 80, 500, 500)
    world.step()
    assert world.replicas == 4


def test_policies_limit_the_pace():
    world = AutoscalerWorld(2, most=50, behavior=Behavior(scale_up=rules(("Pods", 1, 60))))
    world.use(*[500] * 2)
    seen = []
    for _ in range(9):
        world.use(*[500] * world.replicas)
        world.step()
        seen.append(world.replicas)
    assert seen == [3, 3, 3, 3, 4, 4, 4, 4, 5]
    assert world.reason("ScalingLimited") in ("ScaleUpLimit", "DesiredWithinRange")


def test_a_direction_can_be_forbidden():
    behavior = Behavior(scale_down=rules(select="Disabled", window=0))
    world = AutoscalerWorld(4, behavior=behavior)
    world.use(*[0] * 4)
    for _ in range(40):
        world.step()
    assert world.replicas == 4


def test_taking_replicas_can_be_slow():
    behavior = Behavior(scale_down=rules(("Percent", 50, 15), ("Pods", 1, 15), select="Min", window=0))
    world = AutoscalerWorld(8, behavior=behavior)
    seen = []
    for _ in range(4):
        world.use(*[1] * world.replicas)
        world.step()
        seen.append(world.replicas)
    assert seen == [7, 6, 5, 4]


def test_a_missing_target_is_reported_in_the_status():
    world = AutoscalerWorld()
    world.remove(world.deployment)
    decision = world.step()
    assert world.reason("AbleToScale") == "FailedGetScale"
    assert [note.reason for note in decision.event_notes] == ["FailedGetScale"]
    assert all(operation.verb != api_pb2.Operation.UPDATE for operation in decision.operations)


@settings(max_examples=60, deadline=None)
@given(
    st.integers(1, 30),
    st.integers(0, 4000),
    st.integers(20, 120),
    st.integers(1, 5),
    st.integers(5, 40),
)
def test_under_a_constant_load_it_comes_to_rest_where_the_target_is_met(
    start, load, utilization, least, most
):
    world = AutoscalerWorld(start, least=least, most=most, metrics=(cpu_metric(utilization),))
    history = []
    for _ in range(60):
        world.spread(load)
        world.step()
        history.append(world.replicas)
        assert world.replicas <= max(start, most)
    assert len(set(history[-25:])) == 1, "it oscillates"
    assert least <= world.replicas <= most
    per_pod = utilization
    needed = load / per_pod
    if least < world.replicas < most:
        assert math.floor(needed / 1.1) - 1 <= world.replicas <= math.ceil(needed / 0.9) + 1


@settings(max_examples=80, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 3000), st.integers(1, 60)), min_size=1, max_size=20))
def test_under_any_load_it_stays_within_its_limits_and_its_pace(loads):
    world = AutoscalerWorld(3, least=2, most=12)
    for load, seconds in loads:
        before = world.replicas
        world.spread(load)
        world.step(seconds)
        assert 2 <= world.replicas <= 12
        assert world.replicas <= max(before + 4, 2 * before)


def test_utilization_beyond_int32_is_reported_as_its_maximum():
    world = AutoscalerWorld(1, request="1m")
    world.use(2**50)
    world.step()
    assert world.replicas > 1
    assert world.status.current_metrics[0].resource.current.average_utilization == 2**31 - 1


def test_the_autoscaler_takes_the_replicas_over():
    world = AutoscalerWorld(2)
    world.change(world.deployment, lambda changed: record_update(changed, None, manager="creator", now=1))
    world.use(100, 100)
    world.step()
    (owner,) = [
        each for each in world.deployment.metadata.managed_fields if b"f:replicas" in each.fields_v1.raw
    ]
    assert (owner.manager, owner.subresource) == ("howbe-controller-manager", "scale")
