"""`h9s upgrade`: all machines go from a release to this checkout while the cluster serves and pods
call each other; one returns from a broken version."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.lab.bare.four_machines import (
    await_machines,
    await_writes,
    form_cluster,
    new_writer,
    open_client,
    provide_version,
)
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.api.kinds import MAINTENANCE_LEVEL, SETTINGS_LEVEL
from tests.lab.machines.support import print_journals, require_all_stored
from tests.lab.machines.traffic import Callers
from tests.lab.machines.upgrades import BROKEN_VERSION, NEW_VERSION, install_release, running_versions
from tests.releases import RELEASES, Release
from tests.waiting import TIMEOUT_SECONDS


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    """Four fresh hosts for each release."""
    failed = request.session.testsfailed
    with temporary_bare_laboratory(hosts=4) as lab:
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


def containers(lab: BareLaboratory) -> dict[str, str]:
    return {name: lab.run(name, "docker", "ps", "--quiet", "--no-trunc") for name in lab.topology.hosts}


def require_no_maintenance(lab: BareLaboratory) -> None:
    for order in ("cluster reboot --yes", "drill h4 --yes"):
        with pytest.raises(MachineError, match="older version of h9s: run `h9s upgrade --all` first"):
            lab.run("h2", "howbectl", *order.split())


@pytest.mark.parametrize("release", RELEASES[:3], ids=["last_release", "older_release", "oldest_release"])
async def test_all_machines_are_upgraded_while_the_cluster_serves(
    lab: BareLaboratory, release: Release, tmp_path: Path
):
    install_release(lab, release, tmp_path)
    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    broken = provide_version(lab.layout.wheels_dir, BROKEN_VERSION, works=False)
    vip = lab.topology.free_address
    await asyncio.to_thread(form_cluster, lab, "--vip", vip)
    async with open_client(lab) as client:
        await await_machines(client)
        callers = await Callers.start(lab, client)
        await callers.await_all_paths()
        await callers.keep_calling()
        before = containers(lab)
        assert all(before.values()), before

        writer = new_writer(client)
        async with asyncio.TaskGroup() as group:
            group.create_task(writer.run())
            await asyncio.to_thread(lab.run, "h2", "h9s", "upgrade", wheel, timeout=TIMEOUT_SECONDS)
            assert [version == NEW_VERSION for version in running_versions(lab)] == [
                False,
                True,
                False,
                False,
            ]
            await callers.await_all_paths()
            # A new server gets the address from the ClusterSettings, or from its command if there are none.
            join_command = await asyncio.to_thread(lab.run, "h2", "h9s", "join-command")
            assert (f"--vip {vip}" in join_command) == (release.feature_level < SETTINGS_LEVEL)
            if release.feature_level < MAINTENANCE_LEVEL:
                await asyncio.to_thread(require_no_maintenance, lab)

            upgrade = ("h9s", "upgrade", "--all", wheel)
            print(await asyncio.to_thread(lab.run, "h1", *upgrade, timeout=scaled(300)))
            assert running_versions(lab) == [NEW_VERSION] * 4
            assert "h9s: scheduler controller-manager notifier backups" in lab.run("h1", "ps", "axww")

            with pytest.raises(MachineError, match="apiserver keeps crashing") as failure:
                await asyncio.to_thread(lab.run, "h2", "h9s", "upgrade", broken, timeout=TIMEOUT_SECONDS)
            print(failure.value.message)
            assert running_versions(lab) == [NEW_VERSION, BROKEN_VERSION, NEW_VERSION, NEW_VERSION]
            warnings = lab.run("h2", "journalctl", "-u", "h9s", "-p", "warning", "-o", "cat")
            assert "apiserver exited" in warnings
            assert " INFO " not in warnings
            (back,) = re.findall(r"`(\S+ upgrade --back)`", failure.value.message)
            print(await asyncio.to_thread(lab.run, "h2", *back.split(), timeout=TIMEOUT_SECONDS))
            assert running_versions(lab) == [NEW_VERSION] * 4
            await await_writes(writer, 100)
            writer.stop()
        await require_all_stored(client, writer)
        await callers.await_all_paths()
        calls = await callers.results(at_least=100)
    assert [call for call in calls if call != "ok"] == []
    assert containers(lab) == before
    assert vip in lab.run("h1", "howbectl", "get", "clustersettings")
