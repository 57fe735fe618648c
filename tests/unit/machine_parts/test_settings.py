import pytest

from h9s._pb.machine_pb2 import MachineConfiguration
from h9s.errors import UsageError
from h9s.machine_parts.layout import Ports
from h9s.machine_parts.settings import StateSnapshotSettings, load_settings


def load(tmp_path, text="", **options):
    file = tmp_path / "config.yaml"
    file.write_text(text)
    return load_settings(file, MachineConfiguration(**options))


def test_every_setting_is_optional(tmp_path):
    for settings in (
        load(tmp_path),
        load(tmp_path, "# nothing"),
        load_settings(tmp_path / "missing", MachineConfiguration()),
    ):
        assert settings.node_name
        assert settings.ports == Ports(7400)
        assert (settings.runtime, settings.pod_network, settings.worker) == ("docker", "cluster", True)
        assert (settings.state_snapshots.every_hours, settings.state_snapshots.keep) == (12, 5)


def test_a_device_that_an_option_offers_can_be_shared_in_the_file(tmp_path):
    settings = load(tmp_path, "sharedDevices: [video=3, gpu=2]", devices=["video=/dev/dri/renderD*"])
    assert settings.shared_devices == ("video=3", "gpu=2")


@pytest.mark.parametrize(
    ("share", "message"),
    [("gpu", "write NAME=PODS"), ("gpu=0", "with 1 to 1000 pods"), ("vido=2", "valid names are gpu, video")],
)
def test_a_wrong_shared_device_is_refused(tmp_path, share, message):
    with pytest.raises(UsageError, match=message):
        load(tmp_path, devices=["video=/dev/dri/renderD*"], shared_devices=[share])


def test_options_come_before_the_file(tmp_path):
    text = "join: [h1, h2]\nvip: 10.0.0.1\nbackups: {everyHours: 0}\n"
    settings = load(tmp_path, text, join=["h3:9403"], base_port=9400)
    assert settings.join == ("h3:9403",)
    assert settings.vip == "10.0.0.1"
    assert settings.state_snapshots.every_hours == 0


@pytest.mark.parametrize(
    "text",
    [
        "stateSnapshots: {keep: 3, directory: saved}",
        "backups: {keep: 3, directory: saved}",
        "stateSnapshots: {keep: 3}\nbackups: {keep: 3, directory: saved}",
    ],
)
def test_state_snapshots_are_set_under_either_name(tmp_path, text):
    assert load(tmp_path, text).state_snapshots == StateSnapshotSettings(12, 3, tmp_path / "saved")


def test_paths_are_relative_to_the_file(tmp_path):
    assert load(tmp_path, "tokenFile: token").token_file == str(tmp_path / "token")
    assert load(tmp_path, "tokenFile: '-'").token_file == "-"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("vip: 10.0.0", "vip: '10.0.0' is not an IP address"),
        ("runtime: podman", "runtime: unknown value 'podman'; valid values are docker, process"),
        ("join: [':7403']", "join: ':7403' is not of the form host or host:port"),
        ("join: ['h1:x']", "join: 'h1:x' is not of the form host or host:port"),
        ("nodeTaints: [gpu]", "node taint 'gpu': use KEY=VALUE:EFFECT"),
        ("nodeTaints: ['a b=c:NoSchedule']", "node taint 'a b=c:NoSchedule': 'a b' is not a valid key"),
        ("nodeLabels: {a b: c}", "node label 'a b=c': 'a b' is not a valid key"),
        ("network: {podCIDR: 10.244.0.0/33}", "network.podCIDR: '10.244.0.0/33' is not a range"),
        ("devices: [/dev/ttyUSB0]", "device '/dev/ttyUSB0': write NAME=PATH"),
        ("basePort: 80", "basePort: expected a port from 1024 to 65000, found 80"),
        ("stateSnapshots: {everyHours: -1}", "stateSnapshots.everyHours: expected 0 or more, found -1"),
        ("stateSnapshots: {directory: ''}", "stateSnapshots.directory: is empty"),
        ("stateSnapshots: {everyHours: 6}\nbackups: {everyHours: 0}", "is 6, but backups.everyHours is 0"),
        ("backups: {keep: 0}", "backups.keep: expected a positive number, found 0"),
        ("nodeName: ''", "nodeName: is empty"),
        ("nodename: m1", "nodename: "),
        ("- vip", "expected a mapping, found list"),
    ],
)
def test_a_problem_is_named(tmp_path, text, message):
    with pytest.raises(UsageError) as refusal:
        load(tmp_path, text)
    assert str(tmp_path / "config.yaml") in refusal.value.message
    assert message in refusal.value.message


def test_the_thresholds_for_images_are_checked_together(tmp_path):
    settings = load(tmp_path, "imageGcHighThreshold: 70", image_gc_low_threshold=0)
    assert settings.image_gc == {"image_gc_high_threshold": 70, "image_gc_low_threshold": 0}
    with pytest.raises(UsageError, match=r"the low one \(80\) must be less than the high one \(70\)"):
        load(tmp_path, "imageGcHighThreshold: 70")
