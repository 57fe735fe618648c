"""How often a stack's pod repeats the first packet of a connection."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from h9s.kubelet.network.connect_retries import retry_every_second
from h9s.testing.namespaces import NetworkNamespace

LINEAR = Path("/proc/sys/net/ipv4/tcp_syn_linear_timeouts")

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.skipif(not LINEAR.exists(), reason="the kernel is older than 6.5"),
]


@pytest.mark.parametrize(
    ("chosen", "expected"), [("", "30"), ("tcp_syn_retries=2", "4"), ("tcp_syn_linear_timeouts=0", "0")]
)
def test_a_pod_retries_every_second_unless_it_has_chosen_otherwise(chosen, expected):
    on_machine = LINEAR.read_text()
    with closing(NetworkNamespace(f"h9s{os.getpid()}r")) as pod:
        if chosen:
            pod.run("sysctl", "-qw", f"net.ipv4.{chosen}")
        retry_every_second(pod.path)
        assert pod.run("cat", str(LINEAR)).strip() == expected
    assert LINEAR.read_text() == on_machine
