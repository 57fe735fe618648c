"""Finding device files and GPUs."""

from __future__ import annotations

from pathlib import Path

from h9s.kubelet.devices import discovery
from h9s.kubelet.devices.assignment import Device
from h9s.kubelet.settings.devices import parse_devices


def test_links_count_once_and_only_if_they_lead_to_a_device(tmp_path):
    for name, target in (("a", "/dev/null"), ("b", "/dev/null"), ("c", "/dev/unplugged")):
        (tmp_path / name).symlink_to(target)
    (tmp_path / "d").touch()
    found, others = discovery.find_device_files(parse_devices([f"x={tmp_path}/*", "y=/dev/null"]))
    null = Device(f"{tmp_path}/a", "/dev/null", Path("/dev/null").stat().st_gid)
    assert found == {"h9s.io/x": [null], "h9s.io/y": []}
    assert others == {f"{tmp_path}/d"}


async def test_the_gpus_that_work_are_found_beside_one_that_has_failed(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert not discovery.has_nvidia_driver()
    program = tmp_path / "nvidia-smi"
    program.write_text(
        '#!/bin/sh\n[ "$*" = -L ] || exit 2\n'
        'echo "GPU 0: NVIDIA A100 (UUID: GPU-5f0c-11)"\n'
        'echo "  MIG 1g.5gb Device 0: (UUID: MIG-GPU-5f0c-11/7/0)"\n'
        'echo "Unable to determine the device handle"; exit 15\n'
    )
    program.chmod(0o755)
    assert discovery.has_nvidia_driver()
    found = await discovery.find_gpus()
    assert found == ([Device("GPU-5f0c-11", "GPU-5f0c-11")], "Unable to determine the device handle")
