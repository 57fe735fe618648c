"""Limits of pods and resizing, where systemd manages Docker's control groups v2: one guest, no cluster."""

from pathlib import Path

import pytest

from cluster.lab.bare.volume_cluster import TIMEOUT
from tests.lab.machines.support import installed_laboratory

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


def test_limits_reach_the_kernel_outlive_a_reload_and_go_with_the_pod(request):
    program = Path(__file__).with_name("pod_slices.py").read_text()
    with installed_laboratory(hosts=1, guests=1, qemu=request.config.getoption("qemu")) as lab:
        lab.run("g1", "/opt/h9s/current/bin/python", "-c", program, timeout=TIMEOUT)
