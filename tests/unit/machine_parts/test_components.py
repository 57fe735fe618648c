import itertools

import pytest

from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.layout import Layout, Ports
from h9s.machine_parts.settings import MachineSettings


def components(role, **settings):
    own = MachineSettings(node_name="m1", **settings)
    return inventory_of(MachineSpec.alone(own, Layout(), "10.0.0.1", is_server=role == "server")).components


def names(role, **settings):
    return [component.name for component in components(role, **settings).values()]


def arguments(name, *, role="server", **settings):
    return components(role, **settings)[name].arguments


SERVER = [
    "apiserver",
    "gateway",
    "scheduler",
    "controller-manager",
    "notifier",
    "backups",
    "machine-controller",
]


@pytest.mark.parametrize(
    ("role", "settings", "expected"),
    [
        ("server", {}, [*SERVER, "proxy", "howbelet"]),
        ("server", {"worker": False}, SERVER),
        ("server", {"worker": False, "ingress": True}, SERVER),
        ("worker", {}, ["machine-controller", "proxy", "howbelet"]),
        ("worker", {"ingress": True}, ["machine-controller", "proxy", "howbelet", "ingress"]),
    ],
)
def test_a_role_has_its_components(role, settings, expected):
    assert names(role, **settings) == expected


def test_settings_reach_the_howbelet():
    given = arguments(
        "howbelet",
        node_labels={"zone": "a"},
        node_taints=("gpu=yes:NoSchedule",),
        devices=("serial=/dev/ttyUSB*",),
        shared_devices=("serial=2",),
        gpus=False,
        image_gc={"image_gc_scope": "pulled"},
        runtime="process",
        pod_network="engine",
        ports=Ports(9000),
        metrics_host="10.0.0.1",
    )
    assert "--node-label=zone=a" in given
    assert {"--device=serial=/dev/ttyUSB*", "--no-gpus", "--image-gc-scope=pulled"} <= set(given)
    assert "--dns-patience=60" in given
    assert {"--node-taint=gpu=yes:NoSchedule", "--share-device=serial=2"} <= set(given)
    pairs = list(itertools.pairwise(given))
    assert ("--runtime", "process") in pairs
    assert ("--pod-network", "engine") in pairs
    assert ("--port", "9060") in pairs
    assert ("--metrics-address", "10.0.0.1:9061") in pairs


def test_a_worker_whose_certificate_has_expired_can_join_again():
    settings = {"join": ("10.0.0.2:7403", "10.0.0.3:7403"), "token_file": "/etc/h9s/token"}
    given = arguments("howbelet", role="worker", **settings)
    assert given[:4] == ("--join", "10.0.0.2:7403", "--token-file", "/etc/h9s/token")
    # A server renews it with the CA's key.
    assert "--join" not in arguments("howbelet", **settings)


def test_the_access_log_can_be_turned_off():
    assert "--no-access-log" not in arguments("ingress", ingress=True)
    assert "--no-access-log" in arguments("ingress", ingress=True, access_log=False)


def test_the_howbelet_passes_on_the_metrics_of_the_others():
    given = arguments("howbelet", metrics_host="0.0.0.0", ingress=True, log_dir="/srv/log")
    passed_on = [word.split("=", 1)[1] for word in given if word.startswith("--component-metrics=")]
    assert [text.partition("=")[0] for text in passed_on] == [*SERVER, "proxy", "ingress"]
    assert "controller-manager=127.0.0.1:7450" in passed_on
    assert ("--log-dir", "/srv/log") in itertools.pairwise(given)


def test_only_the_controller_manager_is_told_who_gets_states():
    assert arguments("controller-manager", state_metrics="all")[-2:] == ("--state-metrics", "all")
    assert "--state-metrics" not in arguments("scheduler", state_metrics="all")
