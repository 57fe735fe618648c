"""Block snapshots in real howbelets, on real DRBD."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from cluster.lab.machines import MachineError
from tests.lab.volumes.scenarios import request
from tests.lab.volumes.snapshots import Primary, install_remote, new_volume
from tests.lab.volumes.support import FOLDER, Volume, cut_off, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

WRITE = "dd if=/dev/zero of=$live/large bs=1M count=70 conv=fsync; rm $live/large"


@pytest.fixture(scope="module")
def volume(cluster) -> Volume:
    install_remote(cluster)
    return new_volume(cluster, 0, 96)


@pytest.fixture
def primary(volume) -> Iterator[Primary]:
    yield (found := Primary(volume))
    found.assert_clean()


def grow(volume: Volume, more_mib: int) -> None:
    size = volume.record().spec.size_bytes + (more_mib << 20)
    request(volume, str(size))
    volume.await_record(lambda record: record.status.size_bytes == size)


def test_it_has_unsynced_writes_and_no_later_ones(primary):
    for word in ("one", "two"):
        primary.do("enter")
        before = primary.run(f"cd $live; echo {word} >a; seq 99999 >b; stat -c '%i %z' *; md5sum *")
        primary.do("take")
        primary.run(f"echo later >$live/a; rm $live/b; {WRITE}")
        primary.do("open")
        assert primary.run("cd $kept; stat -c '%i %z' *; md5sum *") == before
        with pytest.raises(MachineError, match="Read-only"):
            primary.run("touch $kept/a")
        assert primary.answer("fail") == "OSError: the reader has failed"


def test_each_synced_write_flushes_the_machines_disk_also_during_a_snapshot(primary):
    """The volume itself sends no flushes: its copy writes through."""

    def flushes() -> int:
        count = f"cat /sys/dev/block/$(stat -c %Hd:%Ld {primary.volume.file()})/stat"
        write = "dd if=/dev/zero of=$live/synced bs=4k count=50 oflag=sync"
        before, after = (
            int(each.split()[15]) for each in primary.run(f"{count}; {write}; {count}").split("\n")
        )
        return after - before

    usual = flushes()
    primary.do("enter", "take")
    meanwhile = flushes()
    primary.do("leave")
    print("flushes", usual, meanwhile)
    assert usual >= 50
    assert meanwhile >= 50


def test_a_lack_of_room_fails_only_the_snapshot(primary, volume):
    with primary.with_room(80):
        primary.do("enter", "take", "open")
        primary.run(WRITE)
        assert "more data changed during the snapshot than the 64Mi" in primary.answer("fail")
        assert volume.device(primary.node).is_level
        with primary.reading():
            grow(volume, 64)
            assert "a volume needed its space" in primary.answer("leave")
        assert primary.answer("enter").startswith("DiskFullError")


def test_it_gives_its_room_back_when_the_disk_fills_up(primary, volume):
    with primary.reading():
        try:
            primary.run(f"fallocate -l 100G /var/lib/h9s/filler || true; {WRITE}")
            eventually(lambda: "snapshot" not in primary.run("losetup"))
        finally:
            primary.run("rm /var/lib/h9s/filler")
        assert "pods needed its space" in primary.answer("leave")
    assert volume.device(primary.node).is_level


def test_it_outlasts_growth_and_a_drain(cluster, primary, volume):
    primary.do("enter")
    grow(volume, 16)
    primary.run("echo before >$live/a")
    primary.do("take")
    grow(volume, 16)
    cluster.howbectl("drain", primary.node)
    volume.await_record(lambda record: record.status.primary == primary.peer)
    cluster.howbectl("uncordon", primary.node)
    Primary(volume).run(f"echo after >$live/a; {WRITE}")
    primary.do("open")
    assert primary.run("cat $kept/a") == "before"
    primary.run("umount $(dirname $kept)")
    assert "another program has unmounted it" in primary.answer("leave")


@pytest.mark.parametrize("command", ["create", "resume", "status", "remove"])
def test_a_howbelet_that_is_killed_holds_nothing_up_and_the_next_cleans_up(primary, command):
    # The howbelet dies in place of this command.
    script = f'[ $1 = {command} ] || exec $0.real "$@"; mv $0.real $0; kill -9 $PPID'
    tool = "/usr/sbin/dmsetup"
    primary.run(f"cp {tool} {tool}.real; printf '#!/bin/sh\\n%s\\n' '{script}' >{tool}")
    assert not all(primary.answer(step) for step in ("enter", "take", "open", "leave"))
    assert "SUSPENDED" not in primary.run("dmsetup info; echo more >$live/a; sync $live/a")
    eventually(lambda: primary.answer("ping"))


def test_it_gives_way_to_a_takeover(cluster, primary, volume):
    with primary.reading():
        with cut_off(cluster, primary.node):
            volume.await_alone(primary.peer)
        assert volume.await_replicated() == (primary.peer, primary.node)
        assert "was detached" in primary.answer("leave")


def test_a_copy_without_its_disk_gives_none(primary, volume):
    primary.do("enter")
    primary.run(f"drbdsetup detach {volume.record().spec.port} --force")
    assert primary.answer("take").startswith("RefusedError")
    volume.await_record(lambda record: record.status.primary == primary.peer)
    primary.answer("leave")


def test_it_gives_way_to_a_deletion(cluster, volume):
    primary = Primary(new_volume(cluster, 1, 32))
    with primary.reading():
        cluster.howbectl("delete", "pvc", primary.volume.claim)
        eventually(lambda: primary.name not in cluster.howbectl("get", "replicatedvolumes"))
        assert primary.name not in primary.run(f"find {FOLDER} -maxdepth 2; losetup; dmsetup ls")
        assert "was detached" in primary.answer("fail")


def test_it_gives_way_to_a_shutdown(cluster, volume):
    primary = Primary(new_volume(cluster, 2, 32))
    with primary.reading():
        assert not primary.run("h9s stop-pods >/dev/null; losetup")
    primary.assert_clean()
    primary.run("systemctl restart h9s")


def test_it_gives_way_to_uninstalling(cluster, volume):
    primary = Primary(new_volume(cluster, 3, 32))
    with primary.reading():
        assert not primary.run("h9s uninstall --yes --keep-copies >/dev/null; losetup")
    primary.assert_clean()
