"""What h9s does if a kernel cannot serve replicated volumes, and the manual's way to their data."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from h9s.api.volumes import replication
from tests.lab.events import kernel
from tests.lab.volumes.snapshots import new_volume
from tests.lab.volumes.support import Volume, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

MANUAL = Path(__file__).parents[3] / "docs/storage/read-a-copy.md"
PARAMETER = "/sys/module/drbd/parameters/usermode_helper"


def trials(cluster, name: str) -> list[str]:
    return re.findall(r"fence-peer h9s-TRIAL exit code (\d+)", cluster.shell(name, "dmesg"))


def write(volume: Volume, name: str, text: str) -> None:
    """Only the file system's journal knows the new file afterwards."""
    file = f"{volume.mount_point()}/data/{text}"
    volume.cluster.shell(name, f"echo {text} >{file}; sync {file}")


@pytest.fixture(scope="module")
def volume(cluster) -> Volume:
    made = new_volume(cluster, 0, 32)
    made.await_replicated()
    return made


def test_a_new_node_sees_its_kernel_run_the_handler_and_keeps_no_device(cluster):
    log = eventually(lambda: re.findall(".*fence handler.*", cluster.shell("g1", "journalctl --unit h9s")))
    assert "the kernel has run" in log[0]
    assert trials(cluster, "g1") == ["7"]
    assert cluster.shell("g1", f"losetup; drbdsetup show all; cat {PARAMETER}").split() == ["/sbin/drbdadm"]


def test_a_node_that_cannot_fence_keeps_its_copies_but_takes_no_new_one(cluster, volume):
    primary, peer = volume.await_replicated()
    attachments = [each.report.attachment for each in volume.record().status.copies]
    kernel.forbid_handler(cluster.lab, peer)
    assert trials(cluster, peer)[-1] != "7"
    second = new_volume(cluster, 1, 32)
    second.await_message(kernel.NOEXEC)
    assert replication.copy_on(second.record(), peer) is None
    eventually(lambda: "remount" in cluster.howbectl("why", f"pvc/{second.claim}"))
    write(volume, primary, "meanwhile")
    assert volume.await_replicated() == (primary, peer)
    assert [each.report.attachment for each in volume.record().status.copies] == attachments
    kernel.allow_handler(cluster.lab, peer)
    second.await_replicated()


@pytest.mark.usefixtures("volume")
def test_a_helper_that_was_deleted_or_replaced_comes_back(cluster):
    before = {name: trials(cluster, name) for name in cluster.guests}
    cluster.shell("g1", f"rm {kernel.HELPER}")
    cluster.shell("g2", f"printf /nowhere >{PARAMETER}")
    eventually(lambda: all(trials(cluster, name) == [*codes, "7"] for name, codes in before.items()))


def test_doctor_warns_of_a_kernel_update_without_drbd(cluster):
    kernel.kernel_without_drbd(cluster.lab, "g1")


def test_the_manual_finds_and_reads_the_current_copy_without_changing_it(cluster, volume):
    finding, reading, ending = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    stale, current = volume.await_replicated()
    for name in cluster.guests:
        cluster.shell(name, "systemctl disable h9s; sync")
    cluster.cut_power(stale)
    volume.await_alone(current)
    volume.await_record(lambda record: (own := replication.copy_on(record, current)) and own.report.mounted)
    write(volume, current, "last")
    cluster.cut_power(current)
    cluster.lab.start_hosts(cluster.guests)

    line = re.compile(rf"default/{volume.claim} epoch (\d+) primary (\S+) (\S+)")
    found = {name: line.findall(cluster.shell(name, finding))[0] for name in cluster.guests}
    assert found[stale][1] == stale
    assert max(found.values(), key=lambda each: int(each[0]))[1] == current
    folder = found[current][2]
    checksums = cluster.shell(current, f"sha256sum {folder}/*")
    assert "last" in cluster.shell(current, reading.replace("FOLDER", folder)).split()
    assert cluster.shell(current, "cat /mnt/rescue/data/last; drbdsetup show all") == "last\n"
    cluster.shell(current, ending)
    assert cluster.shell(current, f"sha256sum {folder}/*") == checksums

    for name in cluster.guests:
        cluster.shell(name, "systemctl enable --now h9s")
    volume.await_replicated()
