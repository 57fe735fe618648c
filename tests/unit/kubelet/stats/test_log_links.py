"""The links through which collectors find logs."""

from __future__ import annotations

import asyncio
import re
import shutil
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, PodIdentity, State
from h9s.kubelet.stats.link_files import LinkFiles, links_of, remove_all_links
from h9s.kubelet.stats.log_links import LogLinks
from tests.waiting import until

#: Pod, namespace, container and id, as collectors take them from a file's name.
COLLECTOR = re.compile(r"([a-z0-9](?:[-.a-z0-9]*[a-z0-9])?)_([^_]+)_(.+)-([a-z0-9]{64})\.log")
ID = "ab" * 32
WEB = PodIdentity("uid-1", "shop", "web")
DB = PodIdentity("uid-2", "shop", "db")
RUN = ObservedContainer(ID, "app", 2, State.RUNNING)


def entries(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*"))


def link_files_of(tmp_path: Path, name: str) -> LinkFiles:
    (tmp_path / name).mkdir(exist_ok=True)
    return LinkFiles(tmp_path / name)


def test_the_names_are_a_kubelets():
    assert links_of(Path("/var/log"), WEB, RUN, Path("/the.log")) == {
        f"/var/log/containers/web_shop_app-{ID}.log": "/var/log/pods/shop_web_uid-1/app/2.log",
        "/var/log/pods/shop_web_uid-1/app/2.log": "/the.log",
    }


@pytest.mark.parametrize("name", ["web", "w" * 253, "w-" * 126 + "w", "ww" + ".w" * 125])
def test_collectors_can_parse_any_name_and_id(name, tmp_path):
    pod, container = PodIdentity("u" * 36, "n" * 63, name), ObservedContainer("u.c.0", "c" * 63, 0, RUN.state)
    (tmp_path / "text").write_text("line")
    LinkFiles(tmp_path).update(links_of(tmp_path, pod, container, tmp_path / "text"))
    [link] = (tmp_path / "containers").iterdir()
    match = COLLECTOR.fullmatch(link.name)
    assert match is not None
    assert name.startswith(match[1])
    assert (match[2], match[3], link.read_text()) == (pod.namespace, container.name, "line")


def test_a_node_removes_its_links_after_a_restart_and_no_others(tmp_path):
    logs = tmp_path / "log"
    link_files_of(tmp_path, "n2").update(links_of(logs, DB, RUN, Path("/db.log")))
    theirs = entries(logs)
    link_files_of(tmp_path, "n1").update(links_of(logs, WEB, RUN, Path("/web.log")))
    remove_all_links(tmp_path / "n1", logs)
    assert entries(logs) == theirs
    remove_all_links(tmp_path / "n2", logs)
    assert entries(logs) == []


def test_a_link_of_the_same_name_from_another_cluster_stays(tmp_path):
    """A cluster that was restored from a backup has the same pod uids."""
    logs = tmp_path / "log"
    link_files_of(tmp_path, "old").update(links_of(logs, WEB, RUN, Path("/old.log")))
    new = link_files_of(tmp_path, "new")
    new.update(links_of(logs, WEB, ObservedContainer("cd" * 32, "app", 2, RUN.state), Path("/new.log")))
    new.update({})
    assert (logs / "pods/shop_web_uid-1/app/2.log").readlink() == Path("/old.log")
    assert entries(logs / "containers") == [f"web_shop_app-{ID}.log"]


def test_links_are_recorded_again_after_the_record_was_damaged(tmp_path):
    logs = tmp_path / "log"
    wanted = links_of(logs, WEB, RUN, Path("/web.log"))
    LinkFiles(tmp_path).update(wanted)
    (tmp_path / "log-links.json").write_bytes(b"\0\0")
    LinkFiles(tmp_path).update(wanted)
    remove_all_links(tmp_path, logs)
    assert entries(logs) == []


@asynccontextmanager
async def running(tmp_path):
    runtime = AsyncMock(log_file=AsyncMock(return_value=Path("/the.log")))
    links = LogLinks(runtime, log_dir=tmp_path / "log", data_dir=tmp_path)
    task = asyncio.create_task(links.run())
    try:
        yield links
    finally:
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


async def linked(tmp_path, *names):
    async def look():
        return {link.name.split("_")[0] for link in tmp_path.glob("log/containers/*")} == set(names)

    await until(look)


async def test_links_follow_the_containers_and_are_mended(tmp_path):
    web, db = ObservedPod(WEB, containers=(RUN,)), ObservedPod(DB, containers=(RUN,))
    async with running(tmp_path) as links:
        links.resync({}, ())
        links.follow(web)
        await linked(tmp_path, "web")
        shutil.rmtree(tmp_path / "log/containers")
        # This list is older than what the pod's worker has seen.
        links.resync({}, {WEB.uid})
        await linked(tmp_path, "web")
        links.follow(ObservedPod(WEB))
        await linked(tmp_path)
        links.resync({DB.uid: db}, ())
        await linked(tmp_path, "db")


async def test_a_restart_leaves_the_links_of_running_containers_alone(tmp_path):
    web = ObservedPod(WEB, containers=(RUN,))
    db = ObservedPod(DB, containers=(ObservedContainer("cd" * 32, "db", 0, RUN.state),))
    LinkFiles(tmp_path).update(links_of(tmp_path / "log", WEB, RUN, Path("/the.log")))
    link = tmp_path / f"log/containers/web_shop_app-{ID}.log"
    made = link.lstat().st_ctime_ns
    async with running(tmp_path) as links:
        links.follow(db)
        await asyncio.sleep(0)
        links.resync({WEB.uid: web}, {DB.uid})
        await linked(tmp_path, "web", "db")
    assert link.lstat().st_ctime_ns == made


async def test_a_directory_that_cannot_be_written_is_named_and_tried_again(tmp_path, caplog):
    (tmp_path / "log").write_text("not a directory")
    pods = {WEB.uid: ObservedPod(WEB, containers=(RUN,))}

    async def is_named():
        return "cannot update the links to logs" in caplog.text and "Not a directory" in caplog.text

    async with running(tmp_path) as links:
        links.resync(pods, ())
        await until(is_named)
        (tmp_path / "log").unlink()
        links.resync(pods, ())
        await linked(tmp_path, "web")
