"""What a revision stores of a project, and that it converts to the same objects as the project's own
files."""

import os
import shutil
from pathlib import Path

import pytest

from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.compose import Deployed, default_files, read_project
from h9s.compose.stored.editing import edited, new_content
from h9s.compose.stored.source import read_stored
from h9s.errors import InvalidError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.members import Stack
from tests.conftest import ROOT
from tests.unit.compose.conversions import SHOP
from tests.unit.compose.projects import read, web, write

PROJECTS = sorted(
    {
        path.parent.relative_to(ROOT)
        for folder in ("tests/lab/installation/stacks", "tests/e2e/compose", "cluster/examples/compose")
        for path in (ROOT / folder).rglob("*compose.y*ml")
    }
)


def stored(text, **options):
    return convert_stack(SHOP, read(text, **options), Deployed()).content


def again(content, stack=SHOP):
    """Convert the content as it comes back from a Secret."""
    project, source = read_stored(
        RevisionContent.FromString(content.SerializeToString()), stack.name, "prefix"
    )
    return convert_stack(stack, project, Deployed(), source=source)


@pytest.mark.parametrize("folder", PROJECTS, ids=str)
def test_the_stored_files_give_the_same_objects_when_the_folder_is_gone(folder):
    shutil.copytree(ROOT / folder.parent, "copy")
    directory = Path("copy", folder.name).absolute()
    stack = Stack(folder.name, folder.name)
    project = read_project(
        default_files(directory, {}),
        environment={"MACHINES": "192.0.2.0/24", "NAS": "192.0.2.1", "OFFICE": "192.0.2.2"},
    )
    first = convert_stack(stack, project, Deployed())
    shutil.rmtree("copy")
    second = again(first.content, stack)
    assert second.conversion.objects == first.conversion.objects
    assert second.content == first.content


def test_the_files_are_stored_as_they_were_written():
    text = "# Ask Ann first.\r\ninclude: [part/compose.yaml]\r\n" + web(
        "env_file: web.env", "volumes: [./conf:/c:ro]"
    )
    files = {
        "part/compose.yaml": "services: {db: {image: 'db:$V'}}",
        "part/.env": "V=2\n",
        "web.env": "A=b # why",
    }
    write(files | {"conf/run.sh": "#!/bin/sh", "unrelated.txt": "x"})
    Path("conf/run.sh").chmod(0o750)
    Path("conf/empty").mkdir()
    content = stored(text)
    found = {path: file.content.decode() for path, file in content.files.items()}
    assert found == files | {"compose.yaml": text, "conf/run.sh": "#!/bin/sh"}
    assert (content.files["conf/run.sh"].mode, content.empty_folders) == (0o750, ["conf/empty"])
    assert again(content).conversion.objects == convert_stack(SHOP, read(text), Deployed()).conversion.objects


def test_only_the_variables_that_the_files_use_are_stored():
    write({".env": "TAG=1\nOTHER_STACKS_PASSWORD=x\nIN_FILE=2", "web.env": "A=$IN_FILE"})
    text = web("user: $TAG", "environment: {PASSED: null, TOKEN: literal, H: $$HOME}", "env_file: web.env")
    content = stored(text, environment={"PASSED": "3", "TOKEN": "of the shell", "HOME": "/home/ann"})
    assert {name: each.value for name, each in content.variables.items()} == {
        "TAG": b"1",
        "IN_FILE": b"2",
        "PASSED": b"3",
    }
    assert ".env" not in content.files


def test_data_and_large_folders_are_left_out():
    write({"data/rows": "confirmed", "site/small": "a", "site/z-large": os.urandom(2**20 + 1), "one.db": "x"})
    text = web("volumes: [./data:/data, ./site:/site:ro, ./one.db:/one.db]")
    first = convert_stack(SHOP, read(text), Deployed())
    assert (list(first.content.files), sorted(first.content.left_out)) == (
        ["compose.yaml"],
        ["data", "one.db", "site"],
    )
    assert again(first.content).conversion.objects == first.conversion.objects


def test_the_name_variable_and_the_profiles_stay_what_they_were():
    text = "name: shop\n" + web(
        "hostname: h-$COMPOSE_PROJECT_NAME", top="  debug: {image: a, profiles: [debug]}"
    )
    write({"folder/compose.yaml": text, "folder/.env": "COMPOSE_PROFILES=debug"})
    first = convert_stack(SHOP, read_project(["folder/compose.yaml"], environment={}), Deployed())
    assert first.conversion.order == ["web", "debug"]
    assert again(first.content).conversion.objects == first.conversion.objects


def test_standard_input_is_stored_as_a_file():
    write({"compose.yaml": web()})
    project = read_project(["compose.yaml", "-"], environment={}, stdin=b"services: {web: {image: other}}")
    first = convert_stack(SHOP, project, Deployed())
    assert first.content.compose_files == ["compose.yaml", "standard-input.yaml"]
    assert again(first.content).conversion.objects == first.conversion.objects


def test_stored_files_never_reach_this_machine(monkeypatch):
    write({"here.env": "A=b"})
    monkeypatch.setenv("OWN", "value")
    content = stored(web())
    for key in ("env_file: here.env", f"env_file: {Path('here.env').absolute()}", "env_file: /etc/hosts"):
        with pytest.raises(InvalidError, match="does not exist"):
            again(edited(content, {"compose.yaml": web(key).encode()}, {}))
    assert again(edited(content, {"compose.yaml": web("user: a$OWN").encode()}, {})).content.variables == {}


@pytest.mark.parametrize("path", ["/etc/passwd", "", "..", "a\0b", "compose.yaml/inside", "a" * 2000])
def test_a_path_that_no_file_can_have_is_refused(path):
    with pytest.raises(InvalidError):
        edited(new_content(web()), {path: b"x"}, {})


def test_a_file_for_a_folder_that_became_a_volume_is_refused():
    write({"data/rows": "confirmed"})
    with pytest.raises(InvalidError, match="volume push"):
        edited(stored(web("volumes: [./data:/data]")), {"data/more": b"x"}, {})
