"""A LimitRange gives figures where there are none, and refuses those that go too far."""

import copy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import config_pb2, core_pb2, volumes_pb2
from h9s.api.defaults import set_defaults
from h9s.apiserver.admission import limit_ranges
from h9s.client.operations import create, update, update_status
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.metadata import copy_of, meta
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath


def limit_range(name: str = "limits", **fields) -> config_pb2.LimitRange:
    fields.setdefault("type", "Container")
    found = config_pb2.LimitRange(metadata=meta(name, "default"))
    found.spec.limits.add(**fields)
    return found


def pod_with(*, requests=(), limits=(), name: str = "web") -> core_pb2.Pod:
    wanted = pod(name)
    resources = wanted.spec.containers[0].resources
    resources.requests.update(requests)
    resources.limits.update(limits)
    return wanted


def world_with(*ranges: config_pb2.LimitRange) -> CommitPath:
    world = CommitPath()
    world.commit(*map(create, ranges))
    return world


def resources_of(pod: core_pb2.Pod):
    resources = pod.spec.containers[0].resources
    return dict(resources.requests), dict(resources.limits)


class TestDefaults:
    def test_a_container_that_says_nothing_gets_them(self):
        world = world_with(limit_range(default={"memory": "512Mi"}, default_request={"memory": "256Mi"}))
        created = world.commit_one(create(pod()))
        assert resources_of(created) == ({"memory": "256Mi"}, {"memory": "512Mi"})
        assert created.status.qos_class == "Burstable"

    def test_a_limit_of_its_own_is_its_request_too(self):
        world = world_with(limit_range(default={"memory": "512Mi"}, default_request={"memory": "256Mi"}))
        created = world.commit_one(create(pod_with(limits={"memory": "1Gi"})))
        assert resources_of(created) == ({"memory": "1Gi"}, {"memory": "1Gi"})

    def test_a_default_that_does_not_go_with_what_the_container_says_is_refused(self):
        world = world_with(limit_range(default={"memory": "512Mi"}))
        with pytest.raises(InvalidError, match="requests"):
            world.commit(create(pod_with(requests={"memory": "1Gi"})))

    def test_init_containers_get_them_too(self):
        world = world_with(limit_range(default={"cpu": "1"}))
        wanted = pod()
        wanted.spec.init_containers.add(name="first", image="busybox:1")
        created = world.commit_one(create(wanted))
        assert created.spec.init_containers[0].resources.limits["cpu"] == "1"

    def test_the_maximum_is_the_default_where_there_is_no_other(self):
        world = world_with(limit_range(max={"cpu": "800m"}))
        created = world.commit_one(create(pod()))
        assert resources_of(created) == ({"cpu": "800m"}, {"cpu": "800m"})

    def test_limits_of_a_namespace_say_nothing_in_another(self):
        world = CommitPath("default", "other")
        world.commit(create(limit_range(default={"cpu": "1"})))
        assert resources_of(world.commit_one(create(pod(namespace="other")))) == ({}, {})

    def test_pods_that_exist_are_left_alone(self):
        world = CommitPath()
        created = world.commit_one(create(pod()))
        world.commit(create(limit_range(default={"cpu": "1"}, max={"cpu": "1"})))
        assert resources_of(world.commit_one(update(created))) == ({}, {})
        assert resources_of(world.commit_one(update_status(created))) == ({}, {})


class TestBounds:
    @pytest.mark.parametrize(
        ("bounds", "requests", "limits", "message"),
        [
            ({"max": {"cpu": "800m"}}, {"cpu": "1"}, {"cpu": "1500m"}, "but the limit is 1500m"),
            ({"min": {"cpu": "200m"}}, {"cpu": "100m"}, {"cpu": "1"}, "but the request is 100m"),
            ({"min": {"memory": "1Gi"}}, {"memory": "1Mi"}, {"memory": "1Mi"}, "but the limit is 1Mi"),
            (
                {"max_limit_request_ratio": {"memory": "2"}},
                {"memory": "1Gi"},
                {"memory": "3Gi"},
                "but the ratio is 3",
            ),
            ({"max_limit_request_ratio": {"cpu": "2"}}, {"cpu": "1"}, {}, "but no limit is given"),
            ({"type": "Pod", "max": {"cpu": "2"}}, {"cpu": "3"}, {"cpu": "3"}, "per Pod is 2"),
            ({"type": "Pod", "max": {"cpu": "2"}}, {}, {}, "but no limit is given"),
            ({"type": "Pod", "min": {"cpu": "2"}}, {}, {}, "but no request is given"),
        ],
    )
    def test_what_goes_too_far_is_refused(self, bounds, requests, limits, message):
        world = world_with(limit_range(**bounds))
        with pytest.raises(ForbiddenError, match=message):
            world.commit(create(pod_with(requests=requests, limits=limits)))

    def test_what_is_on_the_bound_is_not(self):
        world = world_with(
            limit_range(min={"cpu": "1"}, max={"cpu": "2"}, max_limit_request_ratio={"cpu": "2"})
        )
        world.commit(create(pod_with(requests={"cpu": "1000m"}, limits={"cpu": "2"})))

    def test_a_pod_is_the_sum_of_its_containers(self):
        world = world_with(limit_range(type="Pod", max={"cpu": "2"}))
        wanted = pod_with(limits={"cpu": "1500m"})
        wanted.spec.containers.add(name="more", image="busybox:1").resources.limits["cpu"] = "600m"
        with pytest.raises(ForbiddenError, match="but the limit is 2100m"):
            world.commit(create(wanted))

    def test_claims_have_bounds_when_they_are_made_and_when_they_grow(self):
        world = world_with(
            limit_range(type="PersistentVolumeClaim", min={"storage": "1Gi"}, max={"storage": "2Gi"})
        )
        claim = volumes_pb2.PersistentVolumeClaim(metadata=meta("data", "default"))
        claim.spec.access_modes.append("ReadWriteOnce")
        for size, message in (("500Mi", "minimum storage"), ("3Gi", "maximum storage")):
            claim.spec.resources.requests["storage"] = size
            with pytest.raises(ForbiddenError, match=message):
                world.commit(create(claim))
        claim.spec.resources.requests["storage"] = "2Gi"
        created = world.commit_one(create(claim))
        created.spec.resources.requests["storage"] = "3Gi"
        with pytest.raises(ForbiddenError, match="maximum storage"):
            world.commit(update(created))

    def test_a_limit_made_at_the_same_time_counts(self):
        world = CommitPath()
        late = world.decided(create(pod_with(limits={"cpu": "3"})))
        world.commit(create(limit_range(max={"cpu": "1"})))
        outcome = world.apply(late)
        assert outcome.failure is not None
        assert not outcome.failure.client


quantities = st.dictionaries(st.sampled_from(["cpu", "memory"]), st.sampled_from(["1", "2", "3"]))
ranges = st.lists(
    st.builds(
        lambda **fields: limit_range(**fields),
        default=quantities,
        default_request=quantities,
        max=quantities,
        min=quantities,
    ),
    max_size=3,
)
pods = st.builds(lambda requests, limits: pod_with(requests=requests, limits=limits), quantities, quantities)


@settings(max_examples=200, deadline=None)
@given(pods, ranges)
def test_defaults_fill_what_is_open_and_doing_it_twice_changes_nothing(wanted, found):
    for each in found:
        set_defaults(each)
    set_defaults(wanted)
    said = copy.deepcopy(wanted)
    changed = limit_ranges.set_resource_defaults(wanted, found)
    assert changed == (wanted != said)
    for before, after in zip(resources_of(said), resources_of(wanted), strict=True):
        assert before.items() <= after.items()
    once = copy_of(wanted)
    assert not limit_ranges.set_resource_defaults(wanted, found)
    set_defaults(wanted)
    assert wanted == once
