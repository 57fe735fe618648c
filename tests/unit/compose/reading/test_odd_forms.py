"""Missing files and odd values that `docker compose config` accepts."""

from __future__ import annotations

import io
import os
import tarfile
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import stack_volumes
from h9s.client.reporter import Reporter
from h9s.compose import Deployed, convert
from h9s.compose.stored.editing import new_content
from h9s.compose.stored.source import read_stored
from h9s.errors import InvalidError
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.deploying.existing import deployed_of
from h9s.stacks.deploying.volumes import StackVolumes
from h9s.stacks.members import Workload
from h9s.transfers import transfer
from tests.unit.compose.conversions import SHOP, Cluster, mounts, objects
from tests.unit.compose.projects import Converted, read, refusal, web, write

ACME = web("volumes: [./acme.json:/acme.json]")
READ_ONLY = web("volumes: [./a.conf:/a.conf:ro]")
GLOBAL = web("volumes: [./a.conf:/a.conf]", "deploy: {mode: global}")


def deployed(found):
    claims = {each.metadata.name: each for each in found if isinstance(each, PersistentVolumeClaim)}
    return deployed_of(SHOP, claims, [each for each in found if isinstance(each, Workload)])


def test_a_missing_writable_file_gets_the_claim_that_the_file_would_get():
    found, first = Converted(ACME), objects(ACME)
    assert "acme.json: it does not exist" in found.warnings[0]
    assert not found.losses
    assert mounts(first) == {"/acme.json": "file-acme-json/file"}
    assert objects(ACME, deployed(first)) == first
    write({"acme.json": "{}"})
    assert objects(ACME) == objects(ACME, deployed(first)) == first


@pytest.mark.parametrize(("name", "mode"), [("acme.json", 0o600), ("app.db", 0o666)])
async def test_only_a_new_claim_gets_the_empty_file(name, mode, monkeypatch):
    sent = io.BytesIO()

    async def push(_, path, holes):
        with tarfile.open(fileobj=sent, mode="w") as archive:
            transfer._add(archive, path, holes, Reporter())

    monkeypatch.setattr(transfer.Transfer, "push", push)
    conversion = convert(read(web(f"volumes: [./{name}:/{name}]")), stack="shop", namespace="shop")
    client: Any = AsyncMock(clock=Cluster.clock)
    volumes = StackVolumes(client, SHOP, {}, [], 0, Reporter())
    await volumes.push(conversion, {})
    with tarfile.open(fileobj=io.BytesIO(sent.getvalue())) as archive:
        (file,) = archive
    assert (Path(file.name).name, file.isreg(), file.size, file.mode) == (stack_volumes.FILE, True, 0, mode)
    assert os.listdir() == ["compose.yaml"]
    assert volumes.to_push(conversion) == []


@pytest.mark.parametrize("text", [READ_ONLY, GLOBAL], ids=["read-only", "global"])
def test_a_missing_file_to_copy_is_empty_at_each_deploy(text):
    found, first = Converted(text), objects(text)
    assert [each["data"] for each in found.all("Secret")] == [{"copy": ""}]
    assert "a.conf: it does not exist" in found.losses[0]
    assert objects(text, deployed(first)) == first


@pytest.mark.parametrize("later", [READ_ONLY, web("volumes: [./a.conf:/a.conf]")], ids=["ro", "rw"])
@pytest.mark.parametrize("size", [1, 2**21])
def test_an_empty_file_never_replaces_a_deployed_one(size, later):
    write({"a.conf": "x" * size})
    first = deployed(objects(READ_ONLY))
    Path("a.conf").unlink()
    with pytest.raises(InvalidError, match="put the file back"):
        objects(later, first)


@pytest.mark.parametrize(
    "volumes",
    [
        "{type: bind, source: ./a.json, target: /a.json, bind: {create_host_path: false}}",
        "./large:/large:ro, ./large/a.json:/a.json",
        "./link.json:/a.json",
    ],
)
def test_some_files_have_to_exist(volumes):
    write({"large/file": "x" * 2**21})
    Path("link.json").symlink_to("gone")
    assert ".json does not exist: create the file" in refusal(web(f"volumes: [{volumes}]"))


@pytest.mark.parametrize(
    ("written", "mode", "warning"),
    [
        ("644", 0o644, "write 0644"),
        ("440", 0o670, "did you mean 0440"),
        ("04755", 0o755, "setuid"),
        *(
            (f"0{mode:o}", mode, "")
            for mode in (0o400, 0o600, 0o640, 0o644, 0o660, 0o700, 0o755, 0o770, 0o777)
        ),
    ],
)
def test_modes(written, mode, warning):
    found = Converted(web(f"configs: [{{source: c, mode: {written}}}]", top="configs: {c: {content: a}}"))
    assert found.volume_at("/c")["configMap"]["items"][0]["mode"] == mode
    assert [warning in each for each in found.warnings] == [True] * bool(warning)


@pytest.mark.parametrize(
    ("odd", "plain"),
    [
        ("restart: none", "restart: 'no'"),
        ("restart: any", "restart: always"),
        ("expose: ['81:80']", "expose: [80]"),
    ],
)
def test_other_spellings(odd, plain):
    assert objects(web(odd)) == objects(web(plain))


def test_a_relative_device_is_a_path_of_the_machine_unless_the_file_is_pasted():
    volume: Any = {"driver": "local", "driver_opts": {"type": "none", "o": "bind", "device": "./d"}}
    found = Converted(web("volumes: [data:/d]", top=f"volumes: {{data: {volume}}}"))
    assert found.volume_at("/d")["hostPath"] == {"path": os.path.abspath("d"), "type": "Directory"}
    assert "has to exist on a node" in found.warnings[0]
    text = web("volumes: [data:/d]", top=f"volumes: {{data: {volume}}}")
    project, source = read_stored(new_content(text), "shop", "prefix")
    with pytest.raises(InvalidError, match="exists on no node"):
        convert_stack(SHOP, project, Deployed(), source=source)


def test_a_folder_as_a_secret_is_refused_with_the_way_out():
    assert "mount it under volumes" in refusal(web("secrets: [s]", top="secrets: {s: {file: .}}"))


def test_an_empty_file_does_not_finish_an_interrupted_push():
    (claim,) = (each for each in objects(ACME) if isinstance(each, PersistentVolumeClaim))
    claim.metadata.annotations[stack_volumes.CONTENT] = stack_volumes.PENDING
    with pytest.raises(InvalidError, match="has not finished"):
        objects(ACME, deployed([claim]))


@pytest.mark.parametrize("volumes", ["./acme.sh:/acme.sh", "./graph.db:/graph.db, ./graph.db/x:/x"])
def test_what_may_be_a_folder_is_not_taken_for_a_file(volumes):
    assert "create the file or folder" in refusal(web(f"volumes: [{volumes}]"))
