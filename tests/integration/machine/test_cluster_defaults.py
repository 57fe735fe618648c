"""Machines report their settings to a real apiserver, and new ones get its defaults and their labels."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

import asyncio
from dataclasses import replace

import pytest

from h9s._pb.core_pb2 import Node
from h9s.client.cluster.cluster_settings import read_cluster_settings, read_machine_reports
from h9s.errors import ForbiddenError, RefusedError
from h9s.ingress.settings import IngressSettings
from h9s.machine.controller.settings_report import report_settings, store_report
from h9s.machine.join_commands import cluster_has_defaults
from h9s.machine.joining import defaults
from h9s.machine.joining.worker import join_as_worker
from h9s.machine.own_settings import server_report
from h9s.machine_parts.layout import HOWBELET
from h9s.machine_parts.settings import load_settings
from tests.builders.ingress import proxy_service
from tests.integration.machine.machines import OUTSIDE, TOKENS, client_of, incarnations, set_up
from tests.waiting import TIMEOUT_SECONDS, until

REQUESTS = IngressSettings(max_header_size="64k")
LABELS = {"node-role.kubernetes.io/database": "true", "disk": "ssd"}


async def test_new_machines_wait_for_the_defaults_and_get_their_labels(machines, monkeypatch):
    monkeypatch.setattr(defaults, "ingress_findings", lambda _: [])
    (first, layout), (second, other), (third, outer) = (
        machines.machine(number, join=(1,) * (number > 1)) for number in (1, 2, 3)
    )
    first = replace(first, ingress=True, requests=REQUESTS)
    identity = await set_up((first, layout))
    await machines.start(layout)
    async with client_of(layout.admin_config) as admin, asyncio.TaskGroup() as group:
        joining = group.create_task(set_up((replace(second, cluster_defaults=True), other)))
        await incarnations(admin, "m1")
        assert not await cluster_has_defaults(layout)
        reporting = group.create_task(report_settings(admin, identity, first, layout))
        await joining
        third = replace(third, ingress=True, cluster_defaults=True)
        worker = await join_as_worker(third, outer, TOKENS.worker, **OUTSIDE)
        reporting.cancel()
        assert load_settings(other.configuration).ingress
        assert [load_settings(each.configuration).requests for each in (other, outer)] == [REQUESTS] * 2

        await check_a_returning_node_gets_its_labels_and_reports(third, outer, admin, group, worker)
        await check_the_former_node_is_forgotten(first, layout, admin)
        await check_an_unchanged_report_writes_nothing(monkeypatch, first, layout, admin)


async def check_a_returning_node_gets_its_labels_and_reports(third, outer, admin, group, worker):
    stored = await read_cluster_settings(admin)
    stored.status.former_nodes.add(name="m3", labels=LABELS)
    stored = await admin.update_status(stored)
    async with client_of(outer.client_config(HOWBELET)) as node, asyncio.timeout(TIMEOUT_SECONDS):
        with pytest.raises(ForbiddenError):
            await node.update_status(stored)
        created = await node.create(Node(metadata={"name": "m3", "labels": {"disk": "nvme"}}))
        assert created.metadata.labels == {**LABELS, "disk": "nvme"}
        reporting = group.create_task(report_settings(node, worker, third, outer))
        while len(reports := await read_machine_reports(node, stored)) < 2:
            await asyncio.sleep(0.05)
        reporting.cancel()
    assert [(each.name, each.shared.ingress) for each in reports] == [("m1", True), ("m3", True)]


async def check_the_former_node_is_forgotten(first, layout, admin):
    assert await store_report(admin, server_report(first, layout))
    assert not (await read_cluster_settings(admin)).status.former_nodes


async def check_an_unchanged_report_writes_nothing(monkeypatch, first, layout, admin):
    monkeypatch.setattr(type(admin), "commit", lambda *_, **__: pytest.fail("nothing has changed"))
    assert await store_report(admin, server_report(first, layout))


async def test_new_machines_leave_the_ports_to_a_proxy(machines, monkeypatch, capsys):
    monkeypatch.setattr(defaults, "ingress_findings", lambda _: [])
    (first, layout), (second, other), (third, outer) = (
        machines.machine(number, join=(1,) * (number > 1)) for number in (1, 2, 3)
    )
    await set_up((first, layout))
    await machines.start(layout)
    async with client_of(layout.admin_config) as admin:
        await until(lambda: store_report(admin, server_report(replace(first, ingress=True), layout)))
        await admin.create(proxy_service())
    with pytest.raises(RefusedError, match=r"default/traefik.*--no-ingress"):
        await join_as_worker(replace(third, ingress=True), outer, TOKENS.worker, **OUTSIDE)
    with pytest.raises(RefusedError, match=r"default/traefik.*--no-ingress"):
        await set_up((replace(second, ingress=True), other))
    await set_up((replace(second, cluster_defaults=True), other))
    assert "skipped --ingress: port 443 belongs to the proxy" in capsys.readouterr().err
    assert not load_settings(other.configuration).ingress
