"""h9s answers as Kubernetes' own apiserver does, but for the known differences."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.comparison.lives import load_lives
from cluster.kubernetes_apiserver import (
    APISERVER_PACKAGES,
    install_packages,
    kubernetes_apiserver,
    kubernetes_folder,
    missing_for_apiserver,
    missing_packages,
    open_session,
)
from tests.conftest import ROOT
from tests.kubernetes import tools


@pytest.fixture
def etcd() -> None:
    if kubernetes_folder().is_dir() and shutil.which("apt-get") and os.geteuid() == 0:
        install_packages(missing_packages(APISERVER_PACKAGES))
    if missing := missing_for_apiserver():
        pytest.skip(missing)


def compare(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [ROOT / "scripts" / "compare-with-kubernetes", *arguments]
    return subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)


@pytest.mark.usefixtures("etcd")
@pytest.mark.parametrize(("share", "least"), [(20, 600), pytest.param(1, 9000, marks=pytest.mark.slow)])
async def test_there_are_no_new_differences(tmp_path, share, least):
    programs = Path(os.environ.get("BIN") or tools.control_plane())
    async with kubernetes_apiserver(tmp_path, programs=programs, controllers=False) as kubeconfig:
        # h9s comes with a default class, which new claims get. Kubernetes has to be given one.
        annotations = {"storageclass.kubernetes.io/is-default-class": "true"}
        default = {"metadata": {"name": "local-path", "annotations": annotations}, "provisioner": "a.test/b"}
        async with open_session(kubeconfig, raise_for_status=True) as session:
            await session.post("/apis/storage.k8s.io/v1/storageclasses", json=default)
        done = await asyncio.to_thread(compare, kubeconfig, "--share", share)
    assert done.returncode == 0, done.stdout + done.stderr
    counted = re.search(r"(\d+) requests: ", done.stdout)
    assert counted is not None
    assert int(counted[1]) > least


@pytest.mark.slow
@pytest.mark.usefixtures("etcd")
async def test_objects_stay_as_in_kubernetes_through_updates_and_controllers(tmp_path):
    programs = Path(os.environ.get("BIN") or tools.control_plane())
    async with kubernetes_apiserver(tmp_path, programs=programs) as kubeconfig:
        done = await asyncio.to_thread(compare, kubeconfig, "--controllers")
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(load_lives())} requests: " in done.stdout


def test_a_missing_kubeconfig_is_named(tmp_path):
    done = compare(tmp_path / "missing")
    assert (done.returncode, str(tmp_path / "missing") in done.stderr) == (2, True)
