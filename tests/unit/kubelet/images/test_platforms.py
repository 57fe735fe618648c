"""Which architectures of images a node can run."""

from __future__ import annotations

import pytest

from h9s.kubelet.images.platforms import can_run


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("linux/amd64", True),
        ("linux/386", True),
        ("", True),
        ("linux/arm64", True),
        ("linux/riscv64", False),
        ("linux/s390x", False),
    ],
)
def test_a_node_runs_its_own_architecture_and_those_with_an_enabled_emulator(tmp_path, image, expected):
    (tmp_path / "qemu-aarch64").write_text("enabled\ninterpreter /usr/bin/qemu-aarch64\n")
    (tmp_path / "qemu-riscv64").write_text("disabled\ninterpreter /usr/bin/qemu-riscv64\n")
    assert can_run("linux/amd64", image, binfmt=tmp_path) is expected


def test_a_node_without_binfmt_misc_emulates_nothing(tmp_path):
    assert not can_run("linux/arm64", "linux/amd64", binfmt=tmp_path / "missing")
