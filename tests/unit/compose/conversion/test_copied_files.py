"""Single files of the host that travel with a stack."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s._pb.docker_view_pb2 import StackOptions
from h9s.compose import Deployed, files
from h9s.compose.stored.editing import new_content
from h9s.compose.stored.source import read_stored
from h9s.errors import InvalidError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.members import Stack, Workload
from h9s.stacks.proxies import assumed_surroundings
from h9s.sync.unprivileged.reading.checkout_disk import CheckoutDisk
from tests.unit.compose.projects import read, web


@pytest.fixture
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("host") / "app.conf"
    path.write_text("monday")
    return path


def converted(project, option, source=None):
    deployed = Deployed(surroundings=assumed_surroundings(StackOptions(copied_files=str(option))))
    return convert_stack(Stack("shop", "shop"), project, deployed, source=source)


def volume_types(result):
    (workload,) = (each for each in result.conversion.objects if isinstance(each, Workload))
    return ["secret" if each.HasField("secret") else "path" for each in workload.spec.template.spec.volumes]


def test_only_the_named_file_is_copied_whatever_its_spelling(file):
    project = read(web(f"volumes: ['{file.parent}//app.conf:/a:ro', '/etc/localtime:/b:ro']"))
    assert volume_types(converted(project, f" {file.parent}/./app.conf,")) == ["secret", "path"]
    assert volume_types(converted(project, "")) == ["path", "path"], "the project itself is not changed"


def test_a_revision_gives_the_same_objects_without_the_file(file):
    first = converted(read(web(f"volumes: ['{file}:/a:ro']")), file)
    file.unlink()
    project, source = read_stored(first.content, "shop", "prefix")
    assert converted(project, file, source).conversion.objects == first.conversion.objects


@pytest.mark.parametrize(
    ("mount", "option", "cause"),
    [
        ("{host}/app.conf:/a:ro", "{host}/ap.conf", "no service mounts this path, did you mean"),
        ("{host}/app.conf:/a:ro", "app.conf", "not an absolute path"),
        ("{host}:/a:ro", "{host}/app.conf", "no service mounts this path"),
        ("{host}:/a:ro", "{host}", "it is a folder"),
        ("{host}/pipe:/a:ro", "{host}/pipe", "a socket, a device or a pipe"),
        ("{host}/gone:/a:ro", "{host}/gone", "does not exist"),
        ("{host}/large:/a:ro", "{host}/large", "larger than 1 MiB"),
    ],
)
def test_what_cannot_be_copied_is_refused(file, mount, option, cause):
    os.mkfifo(file.parent / "pipe")
    (file.parent / "large").write_bytes(bytes(files.MAX_BYTES + 1))
    project = read(web(f"volumes: ['{mount.format(host=file.parent)}']"))
    with pytest.raises(InvalidError, match=f"^--copy-files .*{cause}"):
        converted(project, option.format(host=file.parent))


def test_a_writable_file_gets_a_claim_whose_name_does_not_depend_on_the_project(file):
    result = converted(read(web(f"volumes: ['{file}:/a']")), file)

    (folder,) = result.conversion.folders
    assert (folder.path, folder.name, folder.is_file) == (file, str(file), True)
    assert any("a volume takes its place" in each for each in result.conversion.warnings)


def test_a_writable_file_that_is_missing_does_not_start_empty(file):
    file.unlink()
    with pytest.raises(InvalidError, match="does not exist here"):
        converted(read(web(f"volumes: ['{file}:/a']")), file)


def test_a_file_of_another_profile_only_gets_a_warning(file):
    project = read(web(top=f"  debug: {{image: a, profiles: [debug], volumes: ['{file}:/a:ro']}}"))
    assert any("has no effect" in each for each in converted(project, file).conversion.warnings)


def test_a_gateway_does_not_read_a_file_of_its_server(file):
    project, source = read_stored(new_content(web(f"volumes: ['{file}:/a:ro']")), "shop", "prefix")
    with pytest.raises(InvalidError, match="does not exist"):
        converted(project, file, source)


def test_a_sync_does_not_read_a_file_of_its_server(file):
    source = files.Source()
    source.disk = CheckoutDisk(Path.cwd())
    with pytest.raises(InvalidError, match="points outside the repository"):
        converted(read(web(f"volumes: ['{file}:/a:ro']")), file, source)
