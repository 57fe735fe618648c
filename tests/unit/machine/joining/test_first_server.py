"""Which server founds the cluster if all have the same list."""

import pytest

from h9s.machine.joining.first_server import Answer, Decision, decide, other_servers
from h9s.machine_parts.layout import Ports
from h9s.machine_parts.settings import MachineSettings

CLUSTER, REFUSED, SILENT = Answer.CLUSTER, Answer.REFUSED, Answer.SILENT


@pytest.mark.parametrize(
    ("is_first", "answers", "seconds", "decision"),
    [
        # Where there is a cluster, everybody joins it.
        (True, [SILENT, CLUSTER], 100, Decision.JOIN),
        (False, [CLUSTER, REFUSED], 0, Decision.JOIN),
        # Only the first one founds one; the others wait for it.
        (False, [REFUSED, REFUSED], 100, Decision.JOIN),
        (True, [REFUSED, REFUSED], 3, Decision.FOUND),
        (True, [], 0, Decision.FOUND),
        # A machine that starts may still have a cluster.
        (True, [REFUSED, REFUSED], 0, Decision.ASK_AGAIN),
        (True, [REFUSED, SILENT], 3, Decision.ASK_AGAIN),
        (True, [REFUSED, SILENT], 11, Decision.FOUND),
    ],
)
def test_decisions(is_first, answers, seconds, decision):
    assert decide(is_first=is_first, answers=answers, seconds=seconds) is decision


async def test_a_machine_knows_its_own_address_and_port():
    settings = MachineSettings(
        node_name="m1",
        join=("127.0.0.1:7403", "127.0.0.1:7413", "localhost:7403", "192.0.2.77:7403"),
        ports=Ports(7400),
    )
    assert await other_servers(settings) == ("127.0.0.1:7413", "192.0.2.77:7403")
