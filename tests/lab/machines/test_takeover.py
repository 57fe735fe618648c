"""`--adopt`: machines of the last release, and a local cluster of 0.2.0, go on with this version."""

from __future__ import annotations

import asyncio

import pytest

from cluster.lab.bare.four_machines import await_writes, new_writer
from cluster.lab.bare.laboratory import BareLaboratory
from h9s import pki
from h9s.client.client import Client
from h9s.clock import SystemClock, system_random
from h9s.machine_parts.probes import missing_from_control_plane
from tests.e2e.support import await_ready_pods, until
from tests.lab.machines.objects import wait_for
from tests.lab.machines.old_version import FOLDER, OldCluster, install_old_version, python_of, unpack_on
from tests.lab.machines.rest_api import nodes_seen_on, roots_kubeconfig
from tests.lab.machines.support import require_all_stored
from tests.waiting import TIMEOUT_SECONDS

SERVERS = {"r1": "h1", "r2": "h2", "r3": "h3"}
WORKER = "h4"
UNIT = """\
[Service]
ExecStart=/opt/old/bin/{program} {arguments}
Restart=always
[Install]
WantedBy=multi-user.target
"""
SERVER = ("h9s", "server", "--install")
STATEFUL = """\
kind: Secret
apiVersion: v1
metadata: {name: password}
stringData: {it: hunter2}
---
kind: StatefulSet
apiVersion: apps/v1
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: busybox
        imagePullPolicy: Never
        command: [sh, -c, "echo start >>/data/starts; exec sleep 3600"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: local-path
      resources: {requests: {storage: 1Mi}}
"""
PODS = """\
kind: DaemonSet
apiVersion: apps/v1
metadata: {name: sleeper}
spec:
  selector: {matchLabels: {app: sleeper}}
  template:
    metadata: {labels: {app: sleeper}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: sleeper, image: busybox, imagePullPolicy: Never, command: [sleep, "3600"]}
"""


@pytest.fixture(scope="module")
def hosts(installed: BareLaboratory) -> BareLaboratory:
    """The hosts, with both versions."""
    install_old_version(installed, installed.topology.hosts)
    return installed


def open_client(cluster: OldCluster) -> Client:
    config = cluster.client_config("admin", pki.ROLE_ADMIN)
    return Client(config, clock=SystemClock(), rng=system_random(), name="test")


def containers(lab: BareLaboratory, host: str) -> set[str]:
    return set(lab.run(host, "docker", "ps", "--quiet", "--filter=label=h9s.pod.name").split())


def start(lab: BareLaboratory, host: str, program: str, arguments: list[str], *, is_service: bool) -> None:
    """Start a program of the old version: as a systemd service, or just so."""
    if not is_service:
        lab.start_process(host, f"/opt/old/bin/{program}", *arguments)
        return
    unit = UNIT.format(program=program, arguments=" ".join(arguments))
    lab.run(host, "tee", f"/etc/systemd/system/{program}.service", text=unit)
    lab.run(host, "systemctl", "enable", "--now", program)


async def test_servers_and_workers_are_adopted_while_the_cluster_serves(hosts: BareLaboratory):
    cluster = OldCluster(hosts, SERVERS)
    start_the_programs_by_hand(hosts, cluster)

    async with open_client(cluster) as client:
        await until(lambda: missing_from_control_plane(client, cluster.addresses), "the old servers")
        howbectl = ("howbectl", "--config", f"{FOLDER}/admin.yaml")
        hosts.run("h1", *howbectl, "apply", "-f", "-", text=PODS)
        await await_ready_pods(client, "app=sleeper", 4)
        before = {host: containers(hosts, host) for host in hosts.topology.hosts}
        assert all(before.values()), before
        writer = new_writer(client)
        async with asyncio.TaskGroup() as group:
            group.create_task(writer.run())
            await check_each_server_answers_as_soon_as_it_is_taken_over(hosts, cluster, writer)
            writer.stop()
        await require_all_stored(client, writer)
        assert {host: containers(hosts, host) for host in hosts.topology.hosts} == before
    await check_the_machines_are_installed_like_new_ones(hosts)
    await check_uninstalling_keeps_the_folder_that_was_taken_over(hosts)


def start_the_programs_by_hand(hosts: BareLaboratory, cluster):
    for replica in SERVERS:
        cluster.write_server(replica)
    hosts.run(WORKER, "mkdir", "-p", FOLDER)
    cluster.write_client(WORKER, "node.yaml", WORKER, pki.ROLE_NODE)
    cluster.write_client("h1", "admin.yaml", "admin", pki.ROLE_ADMIN)
    for host in hosts.topology.hosts:
        is_server = host in SERVERS.values()
        commands = cluster.server_commands(host) if is_server else cluster.worker_commands(host)
        for program, arguments in commands.items():
            start(hosts, host, program, arguments, is_service=host == "h1")


async def check_each_server_answers_as_soon_as_it_is_taken_over(hosts: BareLaboratory, cluster, writer):
    for (replica, host), address in zip(SERVERS.items(), cluster.addresses, strict=True):
        await run_on(hosts, host, *SERVER, "--adopt", f"{FOLDER}/apiserver.yaml")
        # It is asked only once. If the command ended too early, the next one would cost the majority.
        async with open_client(cluster) as asker:
            status = await asker.cluster_status(address, timeout=TIMEOUT_SECONDS)
        assert status.replica_id == replica
        await await_writes(writer, 40)
    await run_on(hosts, WORKER, "h9s", "agent", "--install", "--adopt", "/srv/howbelet")


async def check_the_machines_are_installed_like_new_ones(hosts: BareLaboratory):
    tokens = {hosts.run(host, "cat", "/var/lib/h9s/server/join-tokens.yaml") for host in SERVERS.values()}
    assert len(tokens) == 1
    assert WORKER in await nodes_seen_on(hosts, "h1", roots_kubeconfig(hosts, "h1"))
    assert "howbe" not in hosts.run("h1", "systemctl", "list-unit-files", "--state=enabled")


async def check_uninstalling_keeps_the_folder_that_was_taken_over(hosts: BareLaboratory):
    # The program itself stays for the next test.
    hosts.run(WORKER, "sh", "-c", "cp -a /opt/h9s /opt/kept; cp -a /usr/local/bin /opt/kept-bin")
    said = await run_on(hosts, WORKER, "h9s", "uninstall", "--yes")
    hosts.run(WORKER, "sh", "-c", "mv /opt/kept /opt/h9s; cp -a /opt/kept-bin/. /usr/local/bin/")
    assert "/srv/howbelet" in said
    assert "howbelet.yaml" in hosts.run(WORKER, "ls", "/srv/howbelet")


async def test_a_server_goes_on_with_everything_from_a_local_cluster(hosts: BareLaboratory):
    unpack_on(hosts, WORKER, "fa971c2", "/opt/oldest")
    old = ("env", "PYTHONPATH=/opt/oldest", python_of(hosts, WORKER), "-m", "cluster.local")
    await run_on(hosts, WORKER, *old, "up", "--workers=2", "--runtime=docker", "--no-example")
    hosts.run(WORKER, "howbectl", "apply", "-f", "-", text=STATEFUL)
    wait_for(hosts, WORKER, "condition=Ready", "pod/db-0")
    await run_on(hosts, WORKER, *SERVER, "--adopt", "/root/.h9s")
    config = ("--config", "/etc/h9s/howbectl.yaml")
    howbectl = ("howbectl", *config)
    wait_for(hosts, WORKER, "condition=Ready", "pod/db-0", *config)
    assert hosts.run(WORKER, *howbectl, "exec", "db-0", "--", "cat", "/data/starts") == "start\nstart\n"
    secret = hosts.run(WORKER, *howbectl, "get", "secret", "password", "-o", "jsonpath={.data.it}")
    assert secret == "aHVudGVyMg=="
    assert hosts.run(WORKER, *howbectl, "get", "nodes", "-o", "name").split() == [f"node/{WORKER}"]
    assert await nodes_seen_on(hosts, WORKER, roots_kubeconfig(hosts, WORKER)) == [WORKER]


async def run_on(lab: BareLaboratory, host: str, *command: str) -> str:
    """Run a command while the client goes on."""
    return await asyncio.to_thread(lab.run, host, *command, timeout=TIMEOUT_SECONDS)
