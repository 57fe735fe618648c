"""Patroni keeps its state in h9s, and takes PostgreSQL through a partition of the primary's machine."""

from __future__ import annotations

import asyncio
import json
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from cluster.images.published import own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.bare.commits import ApplicationError, CommitRecorder
from cluster.lab.bare.postgres import PORT, PostgresSession
from cluster.lab.engines import copy_images
from cluster.lab.laboratory import Laboratory
from cluster.lab.lifecycle import (
    LabOptions,
    remove_abandoned_laboratories,
    remove_laboratory,
    start_laboratory,
)
from cluster.slowness import scaled
from h9s.machine_parts.images.engine import ensure_images
from h9s.network.namespaces import namespace_of, run_inside
from h9s.programs.progress import NoProgress
from tests.kubernetes import tools
from tests.kubernetes.operators.image import PYTHON_PINS
from tests.lab.support import NEAR
from tests.waiting import TIMEOUT_SECONDS, block_until

pytestmark = pytest.mark.slow

#: The operators' image is too large to copy to each host, so the pods mount Patroni's packages.
IMAGE, RECIPE = "patroni:1", replace(POSTGRES, packages=["postgresql-15", "python3"], instructions=())
#: Patroni writes the Endpoints of the first. The second selects a label, which a primary that is cut off
#: cannot take off its pod.
SERVICES = ("postgres", "primary")


def manifest(packages: Path) -> str:
    """The Patroni of the operators' test, in synchronous mode, with a member and a volume on each host."""
    *others, settings, members = yaml.safe_load_all(PYTHON_PINS.with_name("patroni.yaml").read_text())
    patroni = yaml.safe_load(settings["data"]["patroni.yaml"])
    # The two time-outs are Patroni's defaults.
    patroni["bootstrap"]["dcs"] |= {"synchronous_mode": True, "ttl": 30, "retry_timeout": 10}
    patroni["postgresql"]["use_pg_rewind"] = True
    # The image lacks the compiler that pg_rewind's query would use. A primary that steps down waits for its
    # silent standbys, by default for a minute.
    patroni["postgresql"]["parameters"] |= {"jit": "off", "wal_sender_timeout": "20s"}
    patroni["postgresql"]["pg_hba"].insert(0, "host postgres postgres all trust")
    settings["data"]["patroni.yaml"] = yaml.safe_dump(patroni)

    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    members["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    members["spec"]["replicas"] = len(NEAR)
    pod = members["spec"]["template"]["spec"]
    apart = {"labelSelector": members["spec"]["selector"], "topologyKey": "kubernetes.io/hostname"}
    pod["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}}
    pod["volumes"] = [each for each in pod["volumes"] if each["name"] != "data"]
    pod["volumes"].append({"name": "packages", "hostPath": {"path": str(packages), "type": "Directory"}})
    (container,) = pod["containers"]
    container["image"], container["command"] = IMAGE, ["python3", "-m", *container["command"]]
    container["resources"] = {"requests": {"cpu": "500m"}}
    container["env"].append({"name": "PYTHONPATH", "value": "/packages"})
    container["volumeMounts"].append({"name": "packages", "mountPath": "/packages", "readOnly": True})

    spec = {"selector": {"app": "patroni", "role": "primary"}, "ports": [{"port": PORT}]}
    by_label = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "primary"}, "spec": spec}
    return yaml.safe_dump_all([*others, settings, members, by_label])


@dataclass(frozen=True)
class Host:
    """What a user sees on one host."""

    lab: Laboratory
    name: str

    def kubectl(self, *words: str, text: str = "") -> str:
        return self.lab.run(self.name, str(tools.kubectl()), *words, text=text, timeout=TIMEOUT_SECONDS)

    def get(self, *words: str) -> Any:
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def noted(self, endpoints: str, key: str) -> str:
        """A part of Patroni's state, or nothing."""
        path = f"jsonpath={{.metadata.annotations.{key}}}"
        return self.kubectl("get", "endpoints", endpoints, "--ignore-not-found", "-o", path)

    def sql(self, address: str, statement: str) -> str:
        """The values of one column, or else the error."""
        with run_inside(namespace_of(self.lab.machine(self.name).pid), socket.socket) as connection:
            connection.settimeout(scaled(2))
            try:
                connection.connect((address, PORT))
                return b" ".join(PostgresSession(connection).query(statement)).decode()
            except (OSError, ApplicationError) as error:
                return repr(error)

    def await_answer(self, address: str, statement: str, wanted: str) -> None:
        try:
            block_until(lambda: self.sql(address, statement) == wanted)
        except TimeoutError:
            pytest.fail(f"{self.name} at {address}: {statement}: {self.sql(address, statement)}")


@dataclass(frozen=True)
class Member:
    host: Host
    address: str
    container: str


def members_of(host: Host) -> dict[str, Member]:
    return {
        pod["metadata"]["name"]: Member(
            Host(host.lab, pod["spec"]["nodeName"]),
            pod["status"]["podIP"],
            pod["status"]["containerStatuses"][0]["containerID"],
        )
        for pod in host.get("pods", "-l", "app=patroni")["items"]
    }


@pytest.fixture(scope="module")
def lab() -> Iterator[Laboratory]:
    """Three servers with Patroni."""
    ensure_images({own_name(IMAGE): RECIPE})
    objects = manifest(tools.python_packages(PYTHON_PINS))
    remove_abandoned_laboratories()
    lab = asyncio.run(start_laboratory(LabOptions(near=len(NEAR)), progress=NoProgress()))
    try:
        for name in NEAR:
            copy_images(lab.engine_address(name), {IMAGE: RECIPE})
        Host(lab, NEAR[0]).kubectl("apply", "-f", "-", text=objects)
        yield lab
    finally:
        remove_laboratory(lab.layout)


@pytest.fixture(autouse=True)
def logs(lab: Laboratory) -> Iterator[None]:
    """Prints them for the report of a failure. Docker has them also if the cluster does not answer."""
    yield
    script = f"docker ps -aq --filter ancestor={IMAGE} | xargs -rn1 docker logs 2>&1 | sed '/no action/d'"
    for name in NEAR:
        print(name, lab.run(name, "sh", "-c", script), sep="\n")


def await_replication(host: Host, service: str) -> str:
    """Wait until all members are ready and two follow the primary. Returns the synchronous one."""
    states = "select sync_state from pg_stat_replication where state = 'streaming' order by 1"
    host.await_answer(service, states, "async sync")
    block_until(lambda: host.get("statefulset", "postgres")["status"].get("readyReplicas") == len(NEAR))
    standby = host.sql(service, "select application_name from pg_stat_replication where sync_state = 'sync'")
    block_until(lambda: host.noted("postgres-sync", "sync_standby") == standby)
    return standby


def test_a_partition_of_the_primary_loses_no_confirmed_row(lab: Laboratory):
    anywhere = Host(lab, NEAR[0])
    services = [anywhere.get("service", name)["spec"]["clusterIP"] for name in SERVICES]
    standby = await_replication(anywhere, services[0])
    members = members_of(anywhere)
    old, new = members[anywhere.noted("postgres", "leader")], members[standby]
    # Patroni's store loses its own leader in the same moment.
    lab.run(old.host.name, "howbectl", "cluster", "transfer-leader", lab.host(old.host.name).replica_id)

    with ExitStack() as stack:
        # The clients on the old primary's machine still reach it during the partition.
        writers = {
            (host, service): CommitRecorder(lab.machine(host), (service, PORT), PostgresSession)
            for host in NEAR
            for service in services
        }
        for writer in writers.values():
            stack.enter_context(writer.recording(interval=0.1))

        def await_writes_to(primary: Member, *, but_from: str = "") -> None:
            for (host, service), writer in writers.items():
                if host != but_from:
                    Host(lab, host).await_answer(service, "select host(inet_server_addr())", primary.address)
                    writer.await_commits(10, timeout=TIMEOUT_SECONDS)

        await_writes_to(old)
        log = lab.log_file(old.host.name, "howbelet")
        said_before = log.read_text()
        lab.cut(old.host.name)
        cut = time.monotonic()
        try:
            await_writes_to(new, but_from=old.host.name)
            print(f"the others write again {time.monotonic() - cut:.0f} s after the cut")
            check_the_standby_leads_and_the_old_primary_refuses_writes(standby, old, new)
            check_the_services_lead_only_to_the_new_primary(new)
            check_the_old_primary_confirms_nothing_after_the_cut(services, old, writers, cut)
        finally:
            lab.mend(old.host.name)
        await_replication(new.host, services[0])
        await_writes_to(new)

    check_no_confirmed_row_is_missing(writers)
    check_the_old_primary_becomes_an_equal_standby(members, old, new)
    lab.check_alive()
    assert log.read_text().removeprefix(said_before).count("no apiserver accepts heartbeats") == 1


def check_the_standby_leads_and_the_old_primary_refuses_writes(standby, old, new):
    assert new.host.noted("postgres", "leader") == standby
    old.host.await_answer(old.address, "select pg_is_in_recovery()", "t")
    assert "read-only transaction" in old.host.sql(old.address, "create table refused ()")


def check_the_services_lead_only_to_the_new_primary(new):
    slices = new.host.get("endpointslices", "-l", "kubernetes.io/service-name in (postgres,primary)")
    endpoints = [each for one in slices["items"] for each in one["endpoints"] or ()]
    ready = [each["addresses"] for each in endpoints if each["conditions"]["ready"]]
    assert ready == [[new.address]] * len(SERVICES)


def check_the_old_primary_confirms_nothing_after_the_cut(services, old, writers, cut):
    for service in services:
        # The standby may have confirmed one row just before the cut.
        assert sum(each.confirmed > cut for each in writers[old.host.name, service].commits) <= 1


def check_no_confirmed_row_is_missing(writers):
    assert {key: writer.missing_rows() for key, writer in writers.items()} == {key: [] for key in writers}


def check_the_old_primary_becomes_an_equal_standby(members, old, new):
    # The old primary has dropped the rows that only it had, and has got those that it missed.
    contents = "select md5(schema_to_xml('public', false, false, '')::text)"
    digest = new.host.sql(new.address, contents)
    assert digest.isalnum(), digest
    old.host.await_answer(old.address, contents, digest)
    assert old.host.sql(old.address, "select pg_is_in_recovery()") == "t"
    assert members_of(new.host) == members
