"""Which services a conversion keeps on one machine, and which devices their machine must have."""

from __future__ import annotations

import json

import pytest

from h9s.api.nodes.device_files import NEEDED
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, SERVICE_LABEL
from tests.unit.compose.projects import Converted

HOST = {"network_mode": "host"}
LOOPBACK = {"ports": ["127.0.0.1:1883:1883"]}
HOST_PORT = {"ports": [{"target": 80, "published": "81", "mode": "host"}]}
GATEWAY = {"extra_hosts": ["host.docker.internal:host-gateway"]}


def on(node):
    return {"deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}}}


def converted(**services):
    model = {"services": {name: {"image": "a"} | keys for name, keys in services.items()}}
    return Converted(json.dumps(model | {"volumes": {"x": None, "y": None}}))


def templates(result):
    found = [each["spec"]["template"] for each in result.manifests if "template" in each.get("spec", {})]
    return {each["metadata"]["labels"][SERVICE_LABEL]: each for each in found}


def group(result):
    return {name for name, each in templates(result).items() if LOCALHOST_GROUP in each["metadata"]["labels"]}


@pytest.mark.parametrize(
    ("one", "other"),
    [(HOST, HOST), (HOST, LOOPBACK), (HOST, HOST_PORT), (GATEWAY, HOST), (GATEWAY, HOST_PORT)],
)
def test_services_that_can_meet_on_their_machine_are_a_group(one, other):
    assert group(converted(one=one, other=other, plain={"ports": ["80:80"]})) == {"one", "other"}


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (HOST, {}),
        (HOST, {"ports": ["1883:1883"]}),
        (HOST, LOOPBACK | {"deploy": {"replicas": 2}}),
        (HOST | {"deploy": {"mode": "global"}}, LOOPBACK),
        (HOST | on("n1"), LOOPBACK | on("n2")),
        (GATEWAY, GATEWAY),
        (GATEWAY, LOOPBACK),
    ],
)
def test_other_services_are_not_kept_together(one, other):
    assert "podAffinity" not in json.dumps(converted(one=one, other=other).manifests)


def test_services_that_only_publish_at_loopback_addresses_prefer_one_machine():
    result = converted(one=LOOPBACK, other={"ports": ["127.0.0.1:80:80"]})
    assert not group(result)
    (kind,) = templates(result)["one"]["spec"]["affinity"]["podAffinity"]
    assert kind.startswith("preferred")


def test_the_group_has_those_that_share_its_volumes_and_the_needs_of_all():
    result = converted(
        hub=HOST | {"devices": ["/dev/ttyUSB0"]},
        broker=LOOPBACK | on("n2") | {"volumes": ["x:/x"]},
        both={"volumes": ["x:/x", "y:/y"]},
        far={"volumes": ["y:/y"]},
    )
    assert group(result) == {"hub", "broker", "both", "far"}
    for template in templates(result).values():
        assert template["metadata"]["annotations"][NEEDED] == "/dev/ttyUSB0"
        assert '"n2"' in json.dumps(template["spec"]["affinity"]["nodeAffinity"])


def test_all_pods_of_the_group_are_replaced_only_if_one_gets_other_data():
    def hub(**keys):
        return templates(converted(hub=HOST, broker=LOOPBACK | keys))["hub"]

    assert hub() == hub(image="b")
    assert hub() != hub(volumes=["x:/x"])
    assert hub() != hub(volumes=["/srv/x:/x"])


@pytest.mark.parametrize("keys", [HOST, LOOPBACK])
def test_a_port_that_is_open_on_one_machine_gets_a_note_unless_that_is_chosen(keys):
    assert "may then no longer find it" in " ".join(converted(one=keys).warnings)
    assert "may then no longer find it" not in " ".join(converted(one=keys | on("n1")).warnings)


def test_calling_a_port_of_all_nodes_at_a_loopback_address_is_a_lost_function():
    hub = HOST | {"environment": {"BROKER": "tcp://localhost:1883"}}
    (loss,) = converted(hub=hub, broker={"ports": ["1883:1883"]}).losses
    assert "does not answer at 127.0.0.1" in loss
    assert not converted(hub=hub, broker=LOOPBACK).losses


def test_a_pod_needs_the_devices_of_all_its_containers_but_not_those_of_every_machine():
    result = converted(
        vpn={"devices": ["/dev/net/tun", "/dev/fuse", "/dev/dri/:/dev/dri"]},
        guest={"network_mode": "service:vpn", "devices": ["/dev/ttyUSB0:/dev/zigbee:rw"]},
        free={"devices": ["/dev/net/tun"]},
    )
    assert templates(result)["vpn"]["metadata"]["annotations"][NEEDED] == "/dev/dri\n/dev/ttyUSB0"
    assert NEEDED not in templates(result)["free"]["metadata"]["annotations"]


@pytest.mark.parametrize("device", ["vendor.com/class=name", "/srv/stick"])
def test_a_device_that_no_node_lists_gets_a_note(device):
    (note,) = converted(one={"devices": [device]}).warnings
    assert "does not know which machines have it" in note
