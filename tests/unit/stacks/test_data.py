"""Folders and unnamed volumes, through first and later deploys."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.defaults import set_defaults
from h9s.api.managed_fields.steps import Action
from h9s.api.stacks import stack_volumes
from h9s.compose import Deployed
from h9s.errors import RefusedError
from h9s.stacks.data import require_data_kept
from h9s.stacks.deploying.plan import Present, plan_deploy
from h9s.stacks.members import Stack
from tests.unit.compose.conversions import bound, mounts, objects
from tests.unit.compose.projects import Converted, refusal, web, write


def claims(found):
    own = (each for each in found if isinstance(each, PersistentVolumeClaim))
    return {each.metadata.name: dict(each.metadata.annotations) for each in own}


@pytest.mark.parametrize("content", [{}, {"data/a": "1"}, {"data/big": b"x" * 2**21}])
def test_a_writable_folder_is_one_place_whatever_it_holds(content):
    write(content)
    found = objects(web("volumes: [./data/db:/db:ro, ./data:/data, ./data/cache:/cache]"))
    assert mounts(found) == {
        "/db": "folder-data/db:ro",
        "/data": "folder-data",
        "/cache": "folder-data/cache",
    }


def test_a_read_only_folder_shows_the_writable_one_in_it():
    write({"site/index": "1", "site/uploads/big": b"x" * 2**21})
    Path("site/empty").mkdir()
    found = objects(web("volumes: [./site:/site:ro]", top="  up: {image: a, volumes: [./site/uploads:/u]}"))
    assert mounts(found) == {
        "/site": "secret/copy:ro",
        "/site/empty": "empty_dir:ro",
        "/site/uploads": "folder-site-uploads:ro",
    }


def test_a_small_copy_keeps_modes_and_a_large_one_has_a_claim_for_each_content():
    write({"bin/check": "#!/bin/sh", "big/file": b"x" * 2**21})
    Path("bin/check").chmod(0o755)
    text = web("volumes: [./bin:/bin:ro, ./big:/big:ro, /etc/a:/a:ro]")
    found = Converted(text)
    assert found.volume_at("/bin")["secret"]["items"] == [
        {"key": "file-0", "mode": 0o755, "path": "copy/check"}
    ]
    assert found.volume_at("/a")["hostPath"]["path"] == "/etc/a"
    before = mounts(objects(text))["/big"]
    Path("big/link").symlink_to("file")
    assert before.startswith("copy-big-")
    assert mounts(objects(text))["/big"] != before


def test_what_is_missing_is_empty_unless_it_may_be_a_file_or_a_folder():
    found = Converted(web("volumes: [./none:/none:ro]"))
    assert found.volume_at("/none")["emptyDir"] == {}
    assert "none: it does not exist" in found.warnings[0]
    assert "a.org does not exist" in refusal(web("volumes: [./a.org:/a.org]"))


def test_folders_with_like_names_stay_apart_at_each_deploy():
    first = objects(web("volumes: [./a/b:/1, ./a-b:/2]"))
    again = objects(web("volumes: [./a-b:/2, ./a/b:/1]"), Deployed(claims(first)))
    assert len(claims(first)) == 2
    assert mounts(again) == mounts(first)


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ("./data:/data:ro", {"/data": "folder-data:ro"}),
        ("./data/part:/part", {"/part": "folder-data/part"}),
        (".:/app", {"/app": "folder", "/app/data": "folder-data", "/app/a.db": "file-a-db/file"}),
        ("./a.db:/a.db", {"/a.db": "file-a-db/file"}),
    ],
)
def test_a_claim_stays_whatever_becomes_of_the_file_and_the_folder(later, expected):
    write({"data/a": "1", "a.db": "1"})
    deployed = Deployed(claims(objects(web("volumes: [./data:/data, ./a.db:/a.db]"))))
    shutil.rmtree("data")
    os.remove("a.db")
    other = "  other: {image: a, volumes: [./data:/data, ./a.db:/a.db]}"
    assert mounts(objects(web(f"volumes: ['{later}']", top=other), deployed)) == expected


def test_what_an_earlier_version_has_deployed_stays():
    write({"data/note": "1", "big/file": b"x" * 2**21})
    deployed = Deployed({"folder-data": {}, "folder-data-db": {}}, {str(Path("big").absolute())})
    found = objects(web("volumes: [./data:/data, ./data/db:/db, ./big:/big]"), deployed)
    assert mounts(found) == {"/data": "folder-data", "/db": "folder-data-db", "/big": "host_path"}
    assert claims(found) == deployed.claims


def test_volumes_from_shares_named_and_unnamed_volumes():
    top = "  db: {image: a, volumes: ['data:/data', /cache]}\nvolumes: {data: }"
    text = web("volumes_from: ['db:ro']", top=top)
    assert mounts(objects(text)) == {"/data": "data:ro", "/cache": "db-volumes/db/cache:ro"}
    annotations = Converted(text).template()["metadata"]["annotations"]
    assert annotations[stack_volumes.VOLUMES_FROM] == "db-volumes/db:ro"
    assert annotations["h9s.io/depends-on"] == "db=service_started"


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        ("./data:/data", "./other:/data", "the volume folder-data (data)"),
        ("./data:/data", "/data:/data", "the volume folder-data (data)"),
        ("/srv/db:/db", "/db:/db", "the path /srv/db"),
        ("/cache", "./cache:/cache", "web/cache in the volume web-volumes"),
    ],
)
def test_a_deploy_that_takes_data_away_is_refused(before, after, lost):
    members = bound(objects(web(f"volumes: ['{before}']")))
    require_data_kept(members, members)
    with pytest.raises(RefusedError) as raised:
        require_data_kept(members, objects(web(f"volumes: ['{after}']")))
    assert f"service web would lose {lost}" in raised.value.message


@pytest.mark.parametrize("line", ["volumes: ['./db:/var/db']", "deploy: {replicas: 1}"])
def test_an_images_volume_is_not_taken_away_either(line):
    claim = PersistentVolumeClaim()
    claim.metadata.name = "web-volumes"
    claim.metadata.annotations[stack_volumes.UNNAMED] = stack_volumes.folder_in_claim("web", "/var/db")
    members = bound([*objects(web()), claim])
    require_data_kept(members, objects(web("environment: [A=1]")))
    with pytest.raises(RefusedError, match="web-volumes"):
        require_data_kept(members, objects(web(line)))


@pytest.mark.parametrize(("more", "action"), [("tty: false", Action.UNCHANGED), ("tty: true", Action.UPDATE)])
def test_the_images_health_check_alone_replaces_no_pod_of_swarm(more, action):
    def step(manifest, current):
        present = Present([current], [], [])
        return plan_deploy(Stack("shop", "shop"), [manifest], present, inactive=(), prune=False, now=0).steps[
            0
        ]

    earlier = objects(web("deploy: {replicas: 1}"))[-1]
    del earlier.spec.template.metadata.annotations["h9s.io/health-check"]
    stored = step(earlier, None).message
    set_defaults(stored)
    assert step(objects(web("deploy: {replicas: 1}", more))[-1], stored).action is action
