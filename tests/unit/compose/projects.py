"""Projects in the current folder."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from h9s._pb.docker_view_pb2 import StackOptions
from h9s.api.manifests.codec import to_dict
from h9s.compose import Deployed, Project, convert, read_project
from h9s.compose.stored.editing import new_content
from h9s.compose.stored.source import read_stored
from h9s.errors import InvalidError
from h9s.stacks.proxies import assumed_surroundings


def write(files: Mapping[str, str | bytes]) -> None:
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(content.encode() if isinstance(content, str) else content)


def read(*texts: str | bytes, environment: Mapping[str, str] | None = None, **options: Any) -> Project:
    """The first text is compose.yaml; the others go on top of it."""
    files = dict(zip(("compose.yaml", "second.yaml"), texts, strict=False))
    write(files)
    return read_project(list(files), environment=environment or {}, **options)


def pasted(text: str, name: str = "shop") -> Project:
    """Read a file as the web page does, without any file or variable of this machine."""
    return read_stored(new_content(text), "", "prefix", default_name=name)[0]


def web(*lines: str, top: str = "") -> str:
    """A file with the service `web`, whose lines begin at line 4."""
    return "services:\n  web:\n    image: app\n" + "".join(f"    {line}\n" for line in lines) + top


class Converted:
    """The manifests and warnings of a file."""

    def __init__(self, text: str, *, flags: Mapping[str, str] | None = None, **options: Any) -> None:
        deployed = Deployed(surroundings=assumed_surroundings(StackOptions(**flags or {})))
        conversion = convert(read(text, **options), stack="shop", namespace="shop", deployed=deployed)
        self.losses = conversion.losses
        self.manifests = [to_dict(each) for each in conversion.objects]
        self.warnings = conversion.warnings

    def all(self, kind: str) -> list[Any]:
        return [each for each in self.manifests if each["kind"] == kind]

    def one(self, kind: str, name: str = "web") -> Any:
        (found,) = (each for each in self.all(kind) if each["metadata"]["name"] == name)
        return found

    def template(self, name: str = "web") -> Any:
        return self.one("Deployment", name)["spec"]["template"]

    @property
    def container(self) -> Any:
        return self.template()["spec"]["containers"][0]

    def volume_at(self, path: str) -> Any:
        (name,) = (mount["name"] for mount in self.container["volumeMounts"] if mount["mountPath"] == path)
        return next(each for each in self.template()["spec"]["volumes"] if each["name"] == name)


def refusal(text: str | bytes, **options: Any) -> str:
    with pytest.raises(InvalidError) as raised:
        convert(read(text, **options), stack="shop", namespace="shop")
    return raised.value.message
