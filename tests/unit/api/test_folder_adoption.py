"""Who prevents the adoption of a host folder, and from whom it can be hidden."""

from __future__ import annotations

import json

import pytest

from h9s.api.volumes.folder_adoption import examine
from h9s.compose import convert
from tests.unit.compose.projects import pasted


def stack(name, *volumes, **keys):
    services = {f"s{index}": {"image": "a", "volumes": [each]} | keys for index, each in enumerate(volumes)}
    return convert(pasted(json.dumps({"services": services}), name=name), stack=name, namespace=name).objects


def adoption(*others):
    workloads = stack("notes", "/srv/apps/notes:/data", "/srv/apps/notes/logs:/logs")
    for objects in others:
        workloads += objects
    return examine("/srv/apps/notes", stack="notes", namespace="notes", workloads=workloads)


def test_stacks_with_other_folders_are_not_affected():
    found = adoption(stack("wiki", "/srv/apps/notes2:/data"))
    assert not found.refusal([])
    assert not found.consequences([], without_backups=False)


def test_each_stack_that_mounts_a_parent_must_be_named():
    found = adoption(stack("saver", "/srv/apps:/a:ro"), stack("editor", "/srv:/a", "/srv:/b:ro"))
    assert found.refusal(["saver"]).endswith("add --hide-from editor,saver")
    assert "stack saver in" not in found.refusal(["saver"])
    assert not found.refusal(["saver", "editor"])
    editor, saver, backups = found.consequences(["saver", "editor"], without_backups=False)
    assert "no longer reaches the application" in editor
    assert saver.endswith("goes stale, because it keeps saving the old files")
    assert backups.startswith("h9s' backups take over")


@pytest.mark.parametrize("path", ["/srv/apps/notes", "/srv/apps/notes/logs"])
def test_a_stack_that_mounts_the_folder_or_a_part_blocks_even_if_it_is_named(path):
    refusal = adoption(stack("saver", "/srv:/a:ro", f"{path}:/b:ro")).refusal(["saver"])
    assert f"stack saver in namespace saver mounts {path}," in refusal
    assert "--hide-from" not in refusal


def test_a_folder_cannot_be_hidden_from_its_own_stack():
    assert adoption(stack("notes", "/srv:/a:ro", deploy={"mode": "global"})).refusal(["notes"])


def test_a_stack_that_mounts_the_whole_machine_is_only_mentioned():
    found = adoption(stack("monitor", "/:/host:ro"))
    assert not found.refusal([])
    (said,) = found.consequences([], without_backups=False)
    assert said.startswith("stack monitor in namespace monitor mounts /, and no longer sees")


def test_a_name_without_effect_is_pointed_out():
    assert "names safer, but no such stack" in adoption().consequences(["safer"], without_backups=True)[0]
