"""What a machine tells systemd and the cluster about hangs."""

import asyncio
import os
import socket

import pytest

from h9s._pb.core_pb2 import Event, Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api import conditions
from h9s.client.events import EventRecorder
from h9s.machine.checks.supervised import hang_findings
from h9s.machine.controller.hang_report import HangReport
from h9s.machine.supervisor.watchdog import take_watchdog
from h9s.programs.hangs.records import REPORTED_SECONDS, Hang, HangRecords
from h9s.programs.hangs.standstill import Trouble
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual


def test_only_the_main_process_of_a_service_has_a_watchdog():
    environment = {"NOTIFY_SOCKET": "/somewhere", "SYSTEMD_EXEC_PID": "7"}
    assert take_watchdog(dict(environment), pid=8) is None
    assert take_watchdog({}, pid=7) is None
    assert take_watchdog(environment, pid=7) is not None
    assert "NOTIFY_SOCKET" not in environment


def test_the_timer_is_stopped_only_if_it_runs_and_until_systemd_has_heard_that():
    address = f"@h9s-test-{os.getpid()}"
    watchdog = take_watchdog(
        {"NOTIFY_SOCKET": address, "SYSTEMD_EXEC_PID": str(os.getpid())}, pid=os.getpid()
    )
    assert watchdog is not None
    watchdog.restart_timer()
    watchdog.stop_timer()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
        systemd.bind(address.replace("@", "\0"))
        watchdog.stop_timer()
        watchdog.stop_timer()
        watchdog.restart_timer()
        assert watchdog.trigger()
        said = [systemd.recv(100) for _ in range(3)]
    assert said == [b"WATCHDOG_USEC=0", b"WATCHDOG_USEC=45000000", b"WATCHDOG=trigger"]


@pytest.mark.parametrize(
    ("trouble", "level", "words"),
    [
        (Trouble.STALLED, "error", "the process gateway hangs: wait"),
        (Trouble.BLOCKED, "error", "check the disks"),
        (Trouble.HUNG, "warning", "the process gateway hung, and was restarted"),
    ],
)
def test_doctor_names_the_process(trouble, level, words):
    (finding,) = hang_findings([Hang("gateway", trouble, 0.0)])
    assert finding.level == level
    assert words in str(finding)


@virtual
async def test_a_node_shows_a_hang_until_shortly_after_the_restart(tmp_path):
    client, records = new_client(FakeApi()), HangRecords(tmp_path)
    node = await client.create(Node(metadata=ObjectMeta(name="n1")))
    node.status.conditions.add(type="ProcessHung", status="True", reason="LeftByAnEarlierProcess")
    await client.update_status(node)
    recorder = EventRecorder(client, "test")
    task = asyncio.create_task(HangReport(client, records, node_name="n1", recorder=recorder).run())

    async def await_reason(reason):
        async def is_shown():
            found = conditions.get((await client.get(Node, "n1")).status.conditions, "ProcessHung")
            return (found.reason if found else None) == reason

        await until(is_shown, seconds=REPORTED_SECONDS + 10)

    await await_reason(None)
    records.save(Hang("proxy", Trouble.STALLED, client.clock.wall()))
    await await_reason("Stalled")
    records.save(Hang("proxy", Trouble.HUNG, client.clock.wall()))
    await await_reason("Hung")
    await await_reason(None)
    await recorder.flush()
    events = (await client.list(Event, "default")).items
    assert [each.message for each in events] == ["the process proxy hung, and was restarted"]

    records.save(Hang("howbelet", Trouble.BLOCKED, client.clock.wall()))
    await await_reason("BlockedOnDisk")
    # The next process may be of a version that does not know the condition.
    task.cancel()
    await asyncio.wait([task])
    await await_reason(None)
