"""Real DRBD does what `cluster.sim.volumes.drbd` assumes. Comments have the numbers of those assumptions.

The resource is foreign to h9s, which has a volume beside it: each call of a handler passes h9s' script.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from benchmarks.volumes.by_hand import (
    DEVICE,
    FOLDER,
    MINOR,
    PORT,
    RESOURCE,
    Options,
    Side,
    begin,
    resource_by_hand,
)
from benchmarks.volumes.records import CLASS_MANIFEST, claim_manifest
from cluster.lab.bare.volume_cluster import VolumeCluster
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.kubelet.replication import metadata
from h9s.kubelet.replication.drbd import DISK_OPTIONS, NET_OPTIONS, RESOURCE_OPTIONS
from h9s.kubelet.replication.handler import DENIED, GRANTED
from tests import waiting
from tests.lab.volumes.support import FOLDER as REPLICATED
from tests.lab.volumes.support import WAIT_LIMIT, ask

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

AWAIT_VERDICT = "until read code <verdict; do sleep 0.2; done; exit $code"
HANDLERS = f"""
fence-peer "cd {FOLDER}; echo >>calls; [ -e deny ] && exit {DENIED}; {AWAIT_VERDICT}";
local-io-error "touch {FOLDER}/refused; while [ -e {FOLDER}/hold ]; do sleep 0.2; done";
before-resync-source "while [ -e {FOLDER}/hold ]; do sleep 0.2; done";
"""
OPTIONS = Options(
    8, RESOURCE_OPTIONS, DISK_OPTIONS, (*NET_OPTIONS, "--shared-secret=one"), HANDLERS, is_mapped=True
)
PENDING, CONFIRMED, FAILED = "", "0", "1"
DISCARD = "--discard-my-data"
#: DRBD needs seconds for anything here.
block_until = partial(waiting.block_until, seconds=scaled(25))


class Copy(Side):
    """A write puts a digit into the block of that number."""

    def start_write(self, digit: int) -> None:
        write = f"printf {digit} | dd of={DEVICE} bs=4k seek={digit} conv=sync,nocreat oflag=direct"
        self.run(f": >write-{digit}; (set +e; {write}; echo $? >write-{digit}) >/dev/null 2>&1 &")

    def outcome(self, digit: int) -> str:
        return self.run(f"cat write-{digit}")

    def await_outcome(self, digit: int) -> str:
        return block_until(lambda: self.outcome(digit))

    def write(self, digit: int) -> str:
        self.start_write(digit)
        return self.await_outcome(digit)

    def digits(self) -> str:
        return self.run("dd if=loop bs=40k count=1 iflag=direct status=none").replace("\0", "")

    def generation(self) -> int:
        # The lowest bit is the role.
        return int(self.setup("get-gi").split(":")[0], 16) >> 1

    def calls(self) -> int:
        return int(self.run("wc -l <calls"))

    def await_calls(self, count: int) -> None:
        block_until(lambda: self.calls() >= count)
        assert self.calls() == count

    def answer(self, code: int) -> None:
        """End all handlers so, also later ones, and wait until the kernel has acted on that."""
        self.run(f"echo {code} >verdict")
        block_until(lambda: "drbd_async_h" not in self.run("cat /proc/[0-9]*/comm || true"))

    def cut(self) -> None:
        rules = f"priority 0; tcp sport {PORT} drop; tcp dport {PORT} drop;"
        chains = (f"chain {hook} {{ type filter hook {hook} {rules} }};" for hook in ("input", "output"))
        self.run(f"nft 'table ip {RESOURCE} {{ {' '.join(chains)} }}'")

    def mend(self) -> None:
        self.run(f"nft destroy table ip {RESOURCE}")

    def be_patient(self) -> None:
        """Do not notice a cut during this connection."""
        self.run(f"drbdsetup net-options {self.addresses} --ping-int=120 --ping-timeout=300 --ko-count=0")

    def strand_write(self, digit: int) -> None:
        """Cut the link, and begin a write that only this disk takes."""
        self.be_patient()
        self.cut()
        self.start_write(digit)
        block_until(lambda: str(digit) in self.digits())

    def disconnect(self) -> None:
        if self.state().connection != "StandAlone":
            self.run(f"drbdsetup disconnect {self.addresses} --force")

    def set_disk(self, target: str) -> None:
        self.run(f"dmsetup reload {RESOURCE} --table '0 {OPTIONS.size_mib << 11} {target}'")
        self.run(f"dmsetup resume --noudevsync --nolockfs {RESOURCE}")

    def end(self) -> None:
        self.answer(DENIED)
        self.disconnect()
        if self.state().is_frozen:
            self.setup("resume-io")
        block_until(lambda: not self.run("find . -name 'write-*' -empty"))
        self.down()

    def reboot(self) -> None:
        """As after a loss of power: DRBD gets no chance to update its metadata."""
        self.run("dd if=meta of=saved bs=1M iflag=direct")
        self.end()
        self.run("dd if=saved of=meta bs=1M oflag=direct")
        self.up()

    def renew(self, generation: int, *, is_first: bool = False, is_shared: bool = False) -> None:
        """Begin again as a new copy of h9s does. `is_shared`: with `ZEROS` as the current generation."""
        self.end()
        self.run(f"dd if=/dev/zero of=loop bs=1M count={OPTIONS.size_mib} oflag=direct")
        self.run("dd if=/dev/zero of=meta bs=1M count=2 oflag=direct")
        size = OPTIONS.size_mib << 20
        start = metadata.from_zeros(2 << 20, size_bytes=size, generation=generation, is_first=is_first)
        if is_shared:
            start = start[:8] + metadata.ZEROS.to_bytes(8) + bytes(8) + start[24:]
        text = base64.b64encode(start).decode()
        self.run(f"echo {text} | base64 -d | dd of=meta bs=4k iflag=fullblock oflag=direct")
        self.up()

    def plant(self) -> None:
        """Change a block behind DRBD's back, far from all writes. Only a full resync takes it to the peer."""
        self.run("printf x | dd of=loop bs=4k seek=1500 conv=sync,nocreat oflag=direct")

    def has_planted(self) -> bool:
        return "x" in self.run("dd if=loop bs=4k skip=1500 count=1 iflag=direct status=none")

    def reset(self) -> None:
        self.run("rm -f hold")
        self.end()
        self.mend()
        self.set_disk(f"linear {FOLDER}/loop 0")
        self.run("rm -f deny refused verdict write-*; dd if=/dev/zero of=loop bs=40k count=1 oflag=direct")


@pytest.fixture(scope="module")
def copies(cluster: VolumeCluster) -> Iterator[list[Copy]]:
    volume = f"{CLASS_MANIFEST}---\n{claim_manifest(0, 32)}"
    cluster.howbectl("apply", "-f", "-", text=volume)
    cluster.howbectl("wait", "--for=condition=Replicated", WAIT_LIMIT, "pvc/bench-0")
    with resource_by_hand(cluster, cluster.guests, OPTIONS) as sides:
        for side in sides:
            assert side.run("cat /sys/module/drbd/parameters/usermode_helper").endswith("/drbd-helper")
        yield [Copy(**vars(side)) for side in sides]
    cluster.howbectl("delete", "-f", "-", text=volume)


@pytest.fixture
def pair(copies: list[Copy]) -> Iterator[list[Copy]]:
    """A primary and its secondary, level and empty."""
    for each in copies:
        each.run(": >calls")
    begin(*copies)
    yield copies
    with ThreadPoolExecutor() as pool:
        list(pool.map(Copy.reset, copies))


def meet(one: Copy, other: Copy, *options_of_other: str) -> None:
    """Begin a new handshake."""
    for each in (one, other):
        each.disconnect()
    one.mend()
    one.connect()
    other.connect(*options_of_other)


def assert_level(pair: list[Copy], digits: str) -> None:
    for each in pair:
        each.reaches(is_level=True, is_frozen=False)
        assert each.digits() == digits


def assert_refused(one: Copy, other: Copy, *options_of_other: str) -> None:
    """The side that refuses first may leave the other waiting."""
    before = one.digits(), other.digits()
    meet(one, other, *options_of_other)
    block_until(lambda: "StandAlone" in (one.state().connection, other.state().connection))
    assert (one.digits(), other.digits()) == before


def test_a_primary_goes_on_alone_only_with_leave_and_its_peer_catches_up(pair: list[Copy]):
    a, b = pair
    generation = check_a_cut_off_primary_is_frozen_while_leave_is_denied(a, b)
    check_it_writes_alone_once_leave_is_granted(a, generation)
    check_it_leads_after_a_reboot_and_its_peer_is_outdated(pair, a, b)
    check_an_interrupted_catch_up_is_finished(pair, a, b)


def check_a_cut_off_primary_is_frozen_while_leave_is_denied(a, b):
    assert (a.write(1), b.digits()) == (CONFIRMED, "1")  # 1
    generation = a.generation()
    b.be_patient()
    a.cut()
    a.start_write(2)
    a.await_calls(1)  # 3
    assert b.state().is_level  # 2
    b.disconnect()
    assert b.state().disk == "UpToDate"
    a.answer(DENIED)  # 4
    assert (a.state().is_frozen, a.outcome(2), a.generation()) == (True, PENDING, generation)
    return generation


def check_it_writes_alone_once_leave_is_granted(a, generation):
    a.answer(GRANTED)
    a.disconnect()
    a.await_calls(2)  # 3
    a.reaches(is_frozen=False, peer_disk="Outdated")  # 4
    assert a.await_outcome(2) == CONFIRMED
    assert a.generation() != generation


def check_it_leads_after_a_reboot_and_its_peer_is_outdated(pair: list[Copy], a, b):
    for each in pair:
        each.reboot()
    assert (a.state().disk, b.state().disk) == ("UpToDate", "Consistent")  # 7
    a.setup("primary")  # 8
    a.run("touch hold")
    b.setup("pause-sync")
    meet(a, b)
    b.reaches(disk="Outdated")  # 11, 14
    a.reaches(connection="WFBitMapS")
    assert (a.write(3), b.digits()) == (CONFIRMED, "1")


def check_an_interrupted_catch_up_is_finished(pair: list[Copy], a, b):
    a.run("rm hold")
    b.reaches(disk="Inconsistent")
    a.reaches(peer_disk="Inconsistent")
    b.reboot()
    assert (a.write(4), a.calls()) == (CONFIRMED, 2)  # 3
    a.reboot()
    assert (a.state().disk, b.state().disk) == ("UpToDate", "Inconsistent")  # 7
    meet(b, a, DISCARD)  # 11
    assert_level(pair, "1234")  # 14


def test_a_reconnection_thaws_and_makes_the_verdict_void(pair: list[Copy]):
    a, b = pair
    a.strand_write(1)
    a.disconnect()
    a.await_calls(1)  # 3
    assert (a.state().is_frozen, a.outcome(1), b.digits()) == (True, PENDING, "")  # 1
    meet(a, b)
    assert a.await_outcome(1) == CONFIRMED  # 5
    assert_level(pair, "1")
    # The first handler keeps waiting, and a second one is denied at once.
    a.run("touch deny")
    a.disconnect()
    a.await_calls(2)
    a.answer(GRANTED)
    assert (a.state().is_frozen, a.state().peer_disk) == (True, "DUnknown")  # 4


def test_pending_writes_are_confirmed_without_a_peer_that_was_attached_anew(pair: list[Copy]):
    a, b = pair
    generation = a.generation()
    a.run("touch hold")
    a.strand_write(1)
    b.reboot()
    meet(a, b)
    assert (a.await_outcome(1), b.digits()) == (CONFIRMED, "")  # 5
    a.await_calls(2)
    assert a.generation() != generation
    a.run("rm hold")
    assert_level(pair, "1")


def test_resuming_confirms_what_a_dropped_disk_had_taken(pair: list[Copy]):
    a, b = pair
    a.strand_write(1)
    a.disconnect()
    a.setup("detach", "--force")
    assert a.outcome(1) == PENDING
    a.setup("resume-io")
    assert (a.await_outcome(1), b.digits()) == (CONFIRMED, "")  # 6
    assert a.write(2) == FAILED  # 10


def test_a_promotion_needs_the_peer_or_leave_or_force(pair: list[Copy]):
    a, b = pair
    with pytest.raises(MachineError, match="Multiple primaries"):  # 8
        b.setup("primary")
    assert a.calls() == b.calls() == 0
    a.setup("secondary")
    b.reboot()
    with pytest.raises(MachineError, match="State change failed"):
        b.setup("primary")
    b.run("rm verdict; : >calls")
    b.connect()
    a.disconnect()
    b.run(f"drbdsetup primary {MINOR} >/dev/null 2>&1 &")
    b.await_calls(1)
    a.connect()
    a.reaches(connection="WFReportParams")
    assert not b.state().is_connected
    a.disconnect()
    b.answer(GRANTED)
    b.reaches(is_primary=True, disk="UpToDate", peer_disk="Outdated")

    a.setup("outdate")
    a.reboot()
    assert a.state().disk == "Outdated"  # 7
    a.answer(GRANTED)
    with pytest.raises(MachineError, match="UpToDate"):  # 8
        a.setup("primary")
    a.answer(DENIED)
    a.setup("primary", "--force")
    assert a.write(1) == CONFIRMED
    assert_refused(a, b)  # 13: two primaries


def test_a_failed_disk_of_the_secondary_stops_nothing(pair: list[Copy]):
    a, b = pair
    generation = a.generation()
    b.set_disk("error")
    assert a.write(1) == CONFIRMED  # 1
    a.reaches(peer_disk="Diskless", is_frozen=False)  # 9
    block_until(lambda: a.generation() != generation)
    assert a.calls() == b.calls() == 0
    b.disconnect()
    a.await_calls(1)  # 3
    assert a.state().is_frozen


def test_a_primary_without_a_disk_depends_on_its_peer(pair: list[Copy]):
    a, b = pair
    generation = b.generation()
    a.set_disk("error")
    assert a.write(1) == CONFIRMED  # 1
    a.reaches(disk="Diskless", is_frozen=False)  # 9
    block_until(lambda: b.generation() != generation)
    assert (a.write(2), a.digits(), b.digits()) == (CONFIRMED, "", "12")  # 10
    a.disconnect()
    assert a.state().is_frozen
    a.start_write(3)
    meet(a, b)
    assert (a.await_outcome(3), b.digits()) == (CONFIRMED, "123")
    b.disconnect()
    a.reaches(is_frozen=True)
    b.setup("new-current-uuid")
    assert_refused(a, b)
    a.setup("resume-io")
    assert (a.write(4), a.calls(), b.calls()) == (FAILED, 0, 0)


def test_a_write_stays_pending_when_first_the_disk_and_then_the_peer_is_lost(pair: list[Copy]):
    a, _ = pair
    a.strand_write(1)
    a.setup("detach", "--force")
    a.disconnect()
    a.reaches(connection="StandAlone", is_frozen=True)  # 10
    assert (a.calls(), a.outcome(1)) == (0, PENDING)


def test_who_is_the_source_of_a_resync(pair: list[Copy]):
    a, b = pair
    a.strand_write(1)
    a.reboot()
    assert a.generation() == b.generation()
    meet(a, b)
    assert_level(pair, "1")  # 11: the crashed primary

    a.setup("primary")
    a.answer(GRANTED)
    a.disconnect()
    assert a.write(2) == CONFIRMED
    a.setup("secondary")
    meet(b, a, DISCARD)
    assert_level(pair, "12")  # 12: the direction is clear

    b.disconnect()
    for digit, each in enumerate(pair, 3):
        each.reaches(is_connected=False)
        each.answer(GRANTED)
        each.setup("primary")
        assert each.write(digit) == CONFIRMED
    a.setup("secondary")
    b.connect()
    # 12: the flag is used up. 13: both have changed.
    block_until(lambda: "StandAlone" in (a.state().connection, b.state().connection))
    meet(b, a, DISCARD)
    assert_level(pair, "124")  # 12


def test_strangers_and_a_primary_as_target_are_refused(pair: list[Copy]):
    a, b = pair
    a.answer(DENIED)
    assert_refused(a, b, "--shared-secret=another")  # 15
    b.answer(GRANTED)
    b.setup("primary")
    assert b.write(1) == CONFIRMED
    b.setup("secondary")
    assert_refused(a, b)  # 13: a primary as target
    assert a.state().is_frozen
    b.end()
    b.up(is_new=True)
    b.setup("primary", "--force")
    b.setup("secondary")
    assert_refused(a, b)  # 13: unrelated data


@pytest.mark.parametrize("mib", [2, 35])
def test_plain_metadata_is_what_drbdmeta_writes(copies: list[Copy], mib: int):
    create = f"drbdmeta --force {MINOR + 1} v08 {FOLDER}/trial flex-external create-md >/dev/null 2>&1"
    said = copies[0].run(f"truncate -s {mib}M trial; {create}; sha256sum trial; rm trial")
    assert said.split()[0] == hashlib.sha256(metadata.plain(mib << 20).ljust(mib << 20, b"\0")).hexdigest()


def test_a_late_peer_gets_only_what_was_written_since_the_zeros(pair: list[Copy]):
    a, b = pair
    a.renew(1, is_first=True)
    b.renew(2)
    assert (a.state().disk, b.state().disk) == ("UpToDate", "Inconsistent")  # 7
    a.plant()
    a.setup("primary")
    assert a.write(1) == CONFIRMED
    a.reboot()
    a.setup("primary")
    assert a.write(2) == CONFIRMED
    meet(a, b, DISCARD)
    assert_level(pair, "12")  # 16
    assert not b.has_planted()

    assert a.write(3) == CONFIRMED
    a.answer(GRANTED)
    b.renew(3)
    a.reaches(is_frozen=False, is_connected=False)
    assert_refused(a, b, DISCARD)  # 13, 16
    b.end()
    b.up(is_new=True)
    meet(a, b, DISCARD)
    assert_level(pair, "123")
    assert b.has_planted()


@pytest.mark.parametrize(("is_shared", "digits"), [(False, "12"), (True, "1")], ids=["h9s", "usual shortcut"])
def test_a_peer_that_is_replaced_during_its_first_resync(pair: list[Copy], is_shared: bool, digits: str):
    a, b = pair
    a.renew(1, is_first=True, is_shared=is_shared)
    b.renew(2, is_shared=is_shared)
    a.setup("primary")
    assert a.write(1) == CONFIRMED
    b.setup("pause-sync")
    meet(a, b, DISCARD)
    b.reaches(connection="PausedSyncT", is_paused=True)
    a.reaches(connection="PausedSyncS", is_paused=False)
    assert (a.write(2), b.digits()) == (CONFIRMED, "2")
    b.renew(3, is_shared=is_shared)
    meet(a, b, DISCARD)
    b.reaches(is_level=True)
    assert b.digits() == digits  # 16


def test_the_handler_for_a_failed_disk_of_the_secondary_holds_no_write_back(pair: list[Copy]):
    a, b = pair
    b.setup("disk-options", "--on-io-error=call-local-io-error")
    b.run("touch hold")
    b.set_disk("error")
    assert a.write(1) == CONFIRMED  # 17
    block_until(lambda: b.run("find . -name refused"))
    assert (a.write(2), b.digits(), a.state().peer_disk) == (CONFIRMED, "", "UpToDate")


def test_the_handler_for_a_failed_disk_of_the_primary_holds_only_later_writes_back(pair: list[Copy]):
    a, b = pair
    a.setup("disk-options", "--on-io-error=call-local-io-error")
    # Now the activity log has the extent, so the disk is first asked for the block itself.
    assert a.write(1) == CONFIRMED
    a.run("touch hold")
    a.set_disk("error")
    assert (a.write(2), a.digits(), b.digits()) == (CONFIRMED, "1", "12")  # 17
    block_until(lambda: a.run("find . -name refused"))
    a.start_write(3)
    block_until(lambda: " ap:1 " in a.run(f"grep -A1 '^ *{MINOR}:' /proc/drbd"))
    assert (a.outcome(3), b.digits(), b.state().peer_disk) == (PENDING, "12", "UpToDate")
    a.run("rm hold")
    assert a.await_outcome(3) == CONFIRMED


def test_a_sync_on_a_volume_of_h9s_ends_though_the_disk_answers_while_it_is_frozen(cluster, copies):
    (record,) = ask(cluster, lambda client: client.list(ReplicatedVolume)).items
    name, port = record.metadata.name, record.spec.port
    a, b = sorted(copies, key=lambda each: each.name != record.status.primary)
    file, helper = f"{REPLICATED}/mounts/{name}/data/file", "/sys/module/drbd/parameters/usermode_helper"
    addresses = a.addresses.replace(f":{PORT}", f":{port}")
    is_at_disk = f"grep -A1 '^{port}:' /proc/drbd | grep -q 'lo:[1-9]'"
    for each in (a, b):
        assert "S" in each.run(f"lsattr {REPLICATED}/copies/{name}.*/data").split()[0]
    a.run(f"""
        echo text >{file}; sync {file}
        dmsetup suspend --nolockfs --noflush h9s-{name}
        (sync --data {file} && touch synced) >/dev/null 2>&1 &
        until [ -e synced ] || {is_at_disk}; do sleep 0.1; done
        earlier=$(cat {helper}); printf /bin/false >{helper}
        drbdsetup disconnect {addresses} --force
        dmsetup resume --noudevsync h9s-{name}
        while {is_at_disk}; do sleep 0.1; done
        printf $earlier >{helper}
    """)
    block_until(lambda: a.run("find . -name synced"))
    a.run(f"echo more >>{file}; timeout {scaled(60):.0f} sync {file}")
