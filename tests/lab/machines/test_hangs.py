"""Processes of installed machines hang, and machines that are only frozen or overloaded are left alone."""

from __future__ import annotations

import asyncio
import json
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from cluster.lab.bare.four_machines import (
    SERVERS,
    await_writes,
    join_commands,
    new_writer,
    open_client,
    provide_version,
)
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.slowness import scaled
from h9s._pb.coordination_pb2 import Lease
from h9s.client.election import NAMESPACE
from h9s.machine.supervisor.watchdog import TIMER_SECONDS
from h9s.programs.processes import record_of
from tests.lab.machines.support import installed_laboratory, print_journals, require_all_stored
from tests.lab.machines.upgrades import NEW_VERSION, install_release, running_versions
from tests.releases import release_of
from tests.waiting import block_until

pytestmark = pytest.mark.slow

TIMEOUT = scaled(150)
APPLICATION = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule,
         labelSelector: {matchLabels: {app: web}}}
      containers: [{name: c, image: "busybox:1.28", command: [httpd, -f, -h, /etc]}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  defaultBackend: {service: {name: web, port: {number: 80}}}
"""
#: Prints the text of each notification.
WEBHOOK = """
import http.server, json
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"], flush=True)
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("", 8099), Handler).serve_forever()
"""


def shell(lab: BareLaboratory, host: str, line: str, text: str = "") -> str:
    return lab.run(host, "sh", "-c", line, text=text, timeout=scaled(300))


def output_of(lab: BareLaboratory, host: str, line: str) -> str:
    """Return all that a command prints, whatever its exit code."""
    return shell(lab, host, f"{line} 2>&1 || true")


def processes(lab: BareLaboratory, host: str) -> dict[str, int]:
    """Return the process ids of the supervisor and its components; none while h9s restarts."""
    text = shell(lab, host, "cat /run/h9s/supervisor.json 2>/dev/null || true")
    if not text:
        return {}
    state = json.loads(text)
    return {"supervisor": state["pid"]} | {each["name"]: each["pid"] for each in state["components"]}


def log_of(lab: BareLaboratory, host: str) -> str:
    return lab.run(host, "journalctl", "--unit=h9s", "--output=cat", "--no-pager")


def pods(lab: BareLaboratory) -> str:
    columns = "UID:.metadata.uid,NODE:.spec.nodeName,RESTARTS:.status.containerStatuses[0].restartCount"
    return lab.run("h1", "howbectl", "get", "pods", "-o", f"custom-columns={columns}")


def holder(lab: BareLaboratory) -> str:
    """Wait until a server has the virtual address, and return its name."""
    address = f" {lab.topology.free_address}/"
    holders = block_until(lambda: [name for name in SERVERS if address in lab.run(name, "ip", "address")])
    return holders[0]


def await_site(lab: BareLaboratory) -> None:
    url = f"http://{lab.topology.free_address}/hosts"
    line = f"curl -s --noproxy '*' -m 2 -o /dev/null -w '%{{http_code}}' {url} || true"
    block_until(lambda: lab.neighbour.run(["sh", "-c", line]) == "200", seconds=TIMEOUT)


def await_restart(lab: BareLaboratory, host: str, name: str, *, old_pid: int) -> None:
    """Wait until a process has a successor, and all that runs on its machine is well."""
    block_until(lambda: processes(lab, host).get(name, 0) not in (0, old_pid), seconds=TIMEOUT)
    block_until(lambda: shell(lab, host, "h9s status >/dev/null && echo well || true"), seconds=TIMEOUT)


def hang_and_recover(lab: BareLaboratory, host: str, name: str, *, shown_as: str) -> None:
    """Assert that a hung process shows its stacks, is restarted, and is named by `doctor` and `why`."""
    before = {each: processes(lab, each) for each in SERVERS}
    stacks = log_of(lab, host).count("most recent call first")
    assert lab.run(host, "h9s", "component", "hang", name) == f"{name} hangs\n"
    await_restart(lab, host, name, old_pid=before[host][name])
    assert log_of(lab, host).count("most recent call first") > stacks
    sentence = f"process {shown_as} hung, and was restarted"
    assert sentence in output_of(lab, host, "h9s doctor")
    block_until(lambda: sentence in " ".join(output_of(lab, "h1", "howbectl why").split()), seconds=TIMEOUT)
    for each in SERVERS:
        restarted = {pid for pid in before[each].values() if pid not in processes(lab, each).values()}
        if each != host:
            assert not restarted
        elif name != "supervisor":
            assert restarted == {before[host][name]}
    await_site(lab)


def hang_haproxy(lab: BareLaboratory) -> None:
    """Assert that the virtual address leaves a machine whose HAProxy does not answer."""
    host = holder(lab)
    stopped = shell(lab, host, "pgrep -x haproxy").split()
    lab.run(host, "kill", "-STOP", *stopped)
    block_until(lambda: holder(lab) != host, seconds=TIMEOUT)
    assert "this server's Ingress is not working" in log_of(lab, host)
    await_site(lab)
    block_until(lambda: len({*output_of(lab, host, "pgrep -x haproxy").split()} - {*stopped}) == 2)
    assert "process HAProxy hung, and was restarted" in output_of(lab, host, "h9s doctor")


@contextmanager
def frozen(lab: BareLaboratory, host: str) -> Iterator[None]:
    """Stop every process of a host, while its clock goes on. systemd is the first to run again."""
    first = lab.machine(host).record()
    assert first is not None
    namespace = Path("/proc") / lab.run(host, "readlink", "/proc/1/ns/pid").strip()
    records = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (process / "ns/pid").readlink().name == namespace.name:
                records.append(record_of(int(process.name)))
        except OSError:
            continue
    stopped = sorted(filter(None, records), key=lambda record: record.start_ticks)
    assert len(stopped) > 5
    for record in stopped:
        record.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for record in stopped:
            record.signal(signal.SIGCONT)


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    """Three servers with a virtual address, an Ingress, and a pod each."""
    failed = request.session.testsfailed
    with installed_laboratory(3) as lab:
        said = shell(lab, "h1", f"h9s server --install --ingress --vip {lab.topology.free_address}")
        for name in SERVERS[1:]:
            shell(lab, name, join_commands(said)[0])
        shell(lab, "h1", "howbectl apply -f - && howbectl rollout status deployment/web", APPLICATION)
        await_site(lab)
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


async def test_each_daemon_hangs_in_turn_and_all_is_well_again_without_a_person(cluster: BareLaboratory):
    lab = cluster
    lab.start_process("h1", "python3", "-c", WEBHOOK)
    shell(lab, "h1", f"howbectl notify --save --after 1s --webhook http://{lab.address('h1')}:8099/")
    pods_before = pods(lab)

    async with open_client(lab) as client, asyncio.TaskGroup() as group:
        writer = new_writer(client)
        writing = group.create_task(writer.run())

        async def hang(host: str, name: str, shown_as: str = "") -> None:
            await asyncio.to_thread(hang_and_recover, lab, host, name, shown_as=shown_as or name)
            await await_writes(writer, 30)
            assert pods(lab) == pods_before

        async def leader() -> str:
            return (await client.cluster_status()).leader_id

        await hang(await leader(), "apiserver")
        await hang(min({*SERVERS} - {await leader()}), "apiserver")
        await hang(holder(lab), "gateway")
        lease = await client.get(Lease, "howbe-controller-manager", NAMESPACE)
        control_loops = "control-loops (scheduler, controller-manager, notifier, backups)"
        await hang(lease.spec.holder_identity.partition(".")[0], "controller-manager", control_loops)
        await hang(holder(lab), "machine-controller")
        await hang(holder(lab), "proxy", "proxy (proxy, ingress)")
        await hang("h2", "howbelet")
        await asyncio.to_thread(hang_haproxy, lab)
        await hang("h3", "supervisor")
        writer.stop()
        await writing
        await require_all_stored(client, writer)

    assert "hung, and was restarted" in lab.log_file("h1").read_text()
    block_until(lambda: "Nothing is unhealthy" in output_of(lab, "h1", "howbectl why"), seconds=scaled(240))
    assert "ProcessHung" not in lab.run("h1", "howbectl", "get", "nodes", "-o", "yaml")
    assert pods(lab) == pods_before


async def test_a_frozen_machine_restarts_nothing(cluster: BareLaboratory):
    lab = cluster
    before = {name: processes(lab, name) for name in SERVERS}
    with frozen(lab, "h3"):
        # It has to outlast every limit that a hang has.
        await asyncio.sleep(TIMER_SECONDS + 15)
    block_until(lambda: shell(lab, "h3", "h9s status >/dev/null && echo well || true"), seconds=TIMEOUT)
    assert {name: processes(lab, name) for name in SERVERS} == before


def test_systemd_watches_only_a_version_that_answers(tmp_path: Path):
    def watchdog() -> str:
        return lab.run("h2", "systemctl", "show", "h9s", "--property=WatchdogUSec", "--value").strip()

    # The first server is not upgraded, so the second one may go back.
    with temporary_bare_laboratory(hosts=2) as lab:
        install_release(lab, release_of("0.4.0"), tmp_path)
        shell(lab, "h2", join_commands(shell(lab, "h1", "h9s server --install"))[0])
        shell(lab, "h2", f"h9s upgrade {provide_version(lab.layout.wheels_dir, NEW_VERSION)}")
        # systemd has started this process with the unit of the old version.
        before = processes(lab, "h2")
        # Without the machine controller, only the timer is left to watch the supervisor.
        lab.run("h2", "h9s", "component", "hang", "machine-controller")
        block_until(lambda: watchdog() == f"{TIMER_SECONDS}s")
        lab.run("h2", "h9s", "component", "hang", "supervisor")
        await_restart(lab, "h2", "supervisor", old_pid=before["supervisor"])
        assert "Watchdog timeout" in log_of(lab, "h2")
        assert "in _supervise" in log_of(lab, "h2")

        shell(lab, "h2", "h9s upgrade --back")
        assert running_versions(lab) == ["0.4.0", "0.4.0"]
        assert watchdog() in ("0", "infinity")
        # The old notifier needs the rights that it had.
        assert "node/h2" in shell(
            lab,
            "h2",
            "howbectl --config /var/lib/h9s/clients/notifier.yaml cordon h2 && howbectl get nodes -o name",
        )
        lab.run("h2", "systemctl", "restart", "h9s")
        assert watchdog() in ("0", "infinity")
