"""Which container gets which device."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.api.workloads import pods
from h9s.errors import UsageError
from h9s.kubelet.devices.assignment import Device, assign, extended_capacity, positions, variable_name
from h9s.kubelet.settings.devices import parse_devices

A, B, C = (Device(name, name) for name in "abc")
COUNTS = st.integers(0, 3)


@given(st.lists(st.tuples(COUNTS, st.booleans()), max_size=4), st.lists(COUNTS, min_size=1, max_size=3))
def test_a_pod_needs_what_is_counted_for_it_and_containers_at_the_same_time_share_nothing(inits, mains):
    pod = core_pb2.Pod()
    for number, (count, is_sidecar) in enumerate(inits):
        added = pod.spec.init_containers.add(name=f"i{number}", restart_policy="Always" * is_sidecar)
        added.resources.limits["x/y"] = str(count)
    for number, count in enumerate(mains):
        pod.spec.containers.add(name=f"m{number}").resources.limits["x/y"] = str(count)
    found = positions(pod, "x/y")
    assert max(each.stop for each in found.values()) == pods.resource_limits(pod)["x/y"]
    staying: set[int] = set()
    for container in pods.all_containers(pod):
        assert len(found[container.name]) == int(container.resources.limits["x/y"])
        assert staying.isdisjoint(found[container.name])
        if container.name.startswith("m") or container.restart_policy:
            staying.update(found[container.name])


def test_a_pod_gets_all_its_devices_or_none():
    assert assign([], count=2, needed=range(1), present=[A, B, C], busy={"a"}) == [B, C]
    assert assign([], count=2, needed=range(1), present=[A, B], busy={"a"}) is None
    assert assign([], count=10**15, needed=range(10**15), present=[A], busy=()) is None


def test_only_the_missing_device_of_the_starting_container_is_replaced():
    assert assign([B], count=1, needed=range(1), present=[A, B], busy=()) == [B]
    assert assign([A, B], count=2, needed=range(1, 2), present=[C], busy=()) == [A, C]
    assert assign([A, B], count=2, needed=range(1, 2), present=[A], busy=()) is None


def test_a_new_link_to_a_device_file_that_a_container_still_has_is_not_free():
    other = Device("by-id/other", "ttyUSB0")
    assert assign([], count=1, needed=range(1), present=[other], busy={"ttyUSB0"}) is None


def test_resources_that_others_have_put_on_the_node_stay():
    stored = {"cpu": "2", "example.com/licence": "4", "h9s.io/old": "1", "h9s.io/serial": "3"}
    found = extended_capacity(stored, {"h9s.io/serial": []}, {"h9s.io/old"}, {})
    assert found == {"example.com/licence": "4", "h9s.io/serial": "0"}


def test_names():
    found = parse_devices(["zigbee-stick=/dev/ttyUSB*", "example.com/kvm=/dev/kvm", "a=/dev/by-path/0:1.0"])
    assert [each.resource for each in found] == ["h9s.io/zigbee-stick", "example.com/kvm", "h9s.io/a"]
    assert variable_name(found[0].resource) == "H9S_DEVICE_ZIGBEE_STICK"
    assert variable_name(found[1].resource) == "H9S_DEVICE_EXAMPLE_COM_KVM"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("/dev/ttyUSB0", "write NAME=PATH"),
        ("serial=", "write NAME=PATH"),
        ("my stick=/dev/a", "'my stick' is not a valid name"),
        ("serial=ttyUSB0", "must be absolute"),
        ("serial=/dev/a,/dev/b", "repeat the option"),
        ("serial=/dev/a:/dev/b", "at the same path"),
        ("nvidia.com/gpu=/dev/nvidia0", "found without this option"),
    ],
)
def test_mistakes_in_the_option(text, message):
    with pytest.raises(UsageError, match=message):
        parse_devices([text])
