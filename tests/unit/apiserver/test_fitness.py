"""When a replica takes its own clock for wrong."""

from __future__ import annotations

import pytest

from h9s._pb.cluster_pb2 import Replica
from h9s.apiserver.fitness import clock_trouble
from h9s.monitoring.certificates import CertificateInfo

CERTIFICATE = CertificateInfo(not_before=1000.0, not_after=2000.0, key_id="", authority_key_id="")
HOUR = 3600


@pytest.mark.parametrize(
    ("now", "others_ahead", "leader_id", "is_wrong"),
    [
        pytest.param(1500, [0, 299], "", False, id="the clocks agree"),
        pytest.param(999, [], "", True, id="before its certificate"),
        pytest.param(2000, [], "", True, id="after its certificate"),
        pytest.param(1500, [HOUR, HOUR], "", True, id="a leader that differs from both others"),
        pytest.param(1500, [HOUR, HOUR], "r1", True, id="a follower that differs from both others"),
        pytest.param(1500, [0, HOUR], "", False, id="another one is wrong"),
        pytest.param(1500, [HOUR], "", False, id="one of two is wrong"),
        pytest.param(1500, [0, HOUR, HOUR, HOUR], "r1", False, id="all were set since the last election"),
    ],
)
def test_a_clock_is_wrong_outside_its_certificate_or_against_most_servers(
    now, others_ahead, leader_id, is_wrong
):
    members = [
        Replica(id=f"r{number}", voter=True, clock_ahead_ms=ahead * 1000)
        for number, ahead in enumerate([0, *others_ahead])
    ]
    assert bool(clock_trouble(now, certificate=CERTIFICATE, members=members, leader_id=leader_id)) == is_wrong
