"""Which DRBD lets a running machine keep copies."""

import shutil

import pytest

from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.replication import drbd, kernel_modules, support


@pytest.fixture(autouse=True)
def _prepared_machine(monkeypatch):
    """Let the machine have all programs, and a kernel whose files show no problem."""
    monkeypatch.setattr(linux_mounts, "may_mount", lambda: True)
    monkeypatch.setattr(shutil, "which", lambda name: f"/usr/sbin/{name}")
    monkeypatch.setattr(support, "_is_in_initial_namespaces", lambda: True)
    monkeypatch.setattr(support, "load_module", lambda _: "")
    monkeypatch.setattr(kernel_modules, "drbd_problem", lambda _: "")


def test_drbd_8_4_is_used(monkeypatch):
    monkeypatch.setattr(drbd, "status_text", lambda: "version: 8.4.11 (api:1/proto:86-101)\n")
    assert support.problem() == ""


@pytest.mark.parametrize(
    "version",
    ["8.4.11 (api:1/proto:86-124) (compat 8.4) core: 9.4.0", "9.3.0 (api:2/proto:118-123) (compat 8.4)"],
)
def test_drbd_9_is_not_taken_for_8_4(monkeypatch, version):
    monkeypatch.setattr(drbd, "status_text", lambda: f"version: {version}\n")
    assert not support.has_drbd()
    assert "DRBD 9, with which h9s has not been tested" in support.problem()


def test_no_package_is_recommended_where_the_distribution_has_no_drbd(monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda _: None)
    assert "it needs the packages" in support.problem()
    monkeypatch.setattr(kernel_modules, "distribution_without_drbd", lambda: "Rocky Linux")
    monkeypatch.setattr(kernel_modules, "drbd_problem", lambda _: "Rocky Linux has no DRBD 8.4")
    assert support.problem() == "Rocky Linux has no DRBD 8.4"
