"""`h9s upgrade`: all machines go from a release to this checkout while the cluster serves and pods
call each other; one returns from a broken version; no release can be skipped."""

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
from h9s.api.cluster.releases import HOW_TO_GO_ON
from tests.lab.machines.support import print_journals, require_all_stored
from tests.lab.machines.traffic import Callers
from tests.lab.machines.upgrades import (
    BROKEN_VERSION,
    NEW_VERSION,
    install_release,
    provide_last_release,
    running_versions,
)
from tests.releases import LAST_RELEASE, RELEASES, Release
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


def require_refusal(lab: BareLaboratory, reason: str, *command: str) -> None:
    """Fail unless the command on h1 is refused with the way to go on, and leaves all versions as they are."""
    before = running_versions(lab), lab.run("h1", "readlink", "/opt/h9s/current")
    with pytest.raises(MachineError, match=f"cannot skip a release, and {reason}.*{HOW_TO_GO_ON}"):
        lab.run("h1", *command, timeout=scaled(300))
    assert (running_versions(lab), lab.run("h1", "readlink", "/opt/h9s/current")) == before


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("release", RELEASES[1:3], ids=["older_release", "oldest_release"])
async def test_an_older_release_is_upgraded_only_by_way_of_the_previous_one(
    lab: BareLaboratory, release: Release, tmp_path: Path
):
    install_release(lab, release, tmp_path)
    previous = provide_last_release(lab, tmp_path / "previous")
    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    await asyncio.to_thread(form_cluster, lab)
    async with open_client(lab) as client:
        await await_machines(client)
        callers = await Callers.start(lab, client)
        await callers.await_all_paths()
        before = containers(lab)

        installer = ("env", f"PYTHONPATH={wheel}", "python3", "-m", "h9s.machine.installation")
        for command in (("h9s", "upgrade", wheel), ("h9s", "upgrade", "--all", wheel), installer):
            await asyncio.to_thread(
                require_refusal, lab, f"this machine runs h9s {release.version}", *command
            )
        await asyncio.to_thread(lab.run, "h1", "h9s", "upgrade", previous, timeout=scaled(300))
        await asyncio.to_thread(require_refusal, lab, "these nodes .*: h2, h3, h4", "h9s", "upgrade", wheel)

        for step in (previous, wheel):
            await asyncio.to_thread(lab.run, "h1", "h9s", "upgrade", "--all", step, timeout=scaled(300))
        assert running_versions(lab) == [NEW_VERSION] * 4
        await callers.await_all_paths()
    assert containers(lab) == before


async def test_all_machines_are_upgraded_from_the_last_release_while_the_cluster_serves(
    lab: BareLaboratory, tmp_path: Path
):
    install_release(lab, LAST_RELEASE, tmp_path)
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
            await check_one_machine_is_upgraded_alone(lab, wheel, callers)
            await check_all_machines_are_upgraded(lab, wheel)
            failure = await check_a_broken_version_is_reported(lab, broken)
            await check_the_advised_command_goes_back(lab, failure)
            await await_writes(writer, 100)
            writer.stop()
        await require_all_stored(client, writer)
        await callers.await_all_paths()
        calls = await callers.results(at_least=100)
    assert [call for call in calls if call != "ok"] == []
    assert containers(lab) == before
    assert vip in lab.run("h1", "howbectl", "get", "clustersettings")


async def check_one_machine_is_upgraded_alone(lab: BareLaboratory, wheel, callers):
    await asyncio.to_thread(lab.run, "h2", "h9s", "upgrade", wheel, timeout=TIMEOUT_SECONDS)
    assert [version == NEW_VERSION for version in running_versions(lab)] == [
        False,
        True,
        False,
        False,
    ]
    await callers.await_all_paths()
    # A new server gets the address from the ClusterSettings.
    assert "--vip" not in await asyncio.to_thread(lab.run, "h2", "h9s", "join-command")


async def check_all_machines_are_upgraded(lab: BareLaboratory, wheel):
    upgrade = ("h9s", "upgrade", "--all", wheel)
    print(await asyncio.to_thread(lab.run, "h1", *upgrade, timeout=scaled(300)))
    assert running_versions(lab) == [NEW_VERSION] * 4
    assert "h9s: scheduler controller-manager notifier backups" in lab.run("h1", "ps", "axww")


async def check_a_broken_version_is_reported(lab: BareLaboratory, broken):
    with pytest.raises(MachineError, match="apiserver keeps crashing") as failure:
        await asyncio.to_thread(lab.run, "h2", "h9s", "upgrade", broken, timeout=TIMEOUT_SECONDS)
    print(failure.value.message)
    assert running_versions(lab) == [NEW_VERSION, BROKEN_VERSION, NEW_VERSION, NEW_VERSION]
    warnings = lab.run("h2", "journalctl", "-u", "h9s", "-p", "warning", "-o", "cat")
    assert "apiserver exited" in warnings
    assert " INFO " not in warnings
    return failure


async def check_the_advised_command_goes_back(lab: BareLaboratory, failure):
    (back,) = re.findall(r"`(\S+ upgrade --back)`", failure.value.message)
    print(await asyncio.to_thread(lab.run, "h2", *back.split(), timeout=TIMEOUT_SECONDS))
    assert running_versions(lab) == [NEW_VERSION] * 4
