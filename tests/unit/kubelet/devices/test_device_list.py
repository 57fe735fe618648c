"""The device files that a Node lists."""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s.api.nodes import device_files
from h9s.kubelet.nodes.device_list import DeviceList, list_devices


def plug(folder, *names, target="/dev/null"):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).symlink_to(target)


def test_devices_are_listed_unless_every_machine_has_them(tmp_path):
    plug(tmp_path, "ttyUSB0", "serial/by-id/usb-stick", "dri/card0", "net/tun", "tty1", "pts/0", "loop3")
    plug(tmp_path, "unplugged", target="/dev/no-such-device")
    (tmp_path / "plain").touch()
    assert list_devices(tmp_path).split() == ["/dev/dri/card0", "/dev/serial/by-id/usb-stick", "/dev/ttyUSB0"]


def test_a_folder_counts_if_it_has_a_device():
    present = frozenset({"/dev/dri/card0"})
    assert device_files.missing(["/dev/dri", "/dev/dr", "/dev/snd"], present) == ["/dev/dr", "/dev/snd"]


def test_a_machine_with_too_many_devices_is_taken_to_have_all(tmp_path):
    plug(tmp_path, *(f"{'disk' * 50}{number}" for number in range(400)))
    node = Node()
    node.metadata.annotations[device_files.PRESENT] = list_devices(tmp_path)
    assert device_files.has_needed(node, {device_files.NEEDED: "/dev/ttyUSB0"})


async def test_the_node_is_refreshed_only_when_a_device_comes_or_goes(tmp_path):
    seen = []
    devices = DeviceList(tmp_path, lambda: seen.append(devices.annotations[device_files.PRESENT]))
    await devices.look()
    plug(tmp_path, "ttyUSB0")
    await devices.look()
    await devices.look()
    (tmp_path / "ttyUSB0").unlink()
    await devices.look()
    assert seen == ["", "/dev/ttyUSB0", ""]
