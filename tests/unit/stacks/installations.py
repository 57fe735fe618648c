"""Folders with several stacks, and what `howbectl stack check` says about them."""

from __future__ import annotations

import json
from pathlib import Path

import yaml
from click.testing import CliRunner

from h9s.cli.root import howbectl
from h9s.stacks.installation.check import check_installation
from h9s.stacks.installation.search import find_stacks
from tests.unit.compose.projects import write

SOCKET = "/var/run/docker.sock:/var/run/docker.sock"
TRAEFIK = {"image": "traefik", "volumes": [SOCKET], "command": ["--providers.docker"]}


def stack(*, shared="", top=None, **services):
    """A Compose file. A service's image is `app` unless it says otherwise. `shared` is its one network."""
    model = {"services": {name: {"image": "app"} | keys for name, keys in services.items()}, **(top or {})}
    if shared:
        model["networks"] = {"default": {"name": shared, "external": True}}
    return yaml.safe_dump(model, sort_keys=False)


def mounting(*volumes, **keys):
    return stack(app={"volumes": list(volumes), **keys})


def write_stacks(stacks):
    """`stacks` has the Compose file of each folder."""
    write({f"{folder}/compose.yaml": text for folder, text in stacks.items()})


def printed(*words):
    return CliRunner().invoke(howbectl, ["stack", "check", *words], catch_exceptions=False).stdout


def reported(**stacks):
    """The entry of each stack in the JSON output."""
    write_stacks(stacks)
    return {each["name"]: each for each in json.loads(printed("-o", "json"))["stacks"]}


def checked(circumstances=None, **stacks):
    write_stacks(stacks)
    found, _ = find_stacks(Path(), environment={}, env_files=(), profiles=())
    return {each.found.name: each for each in check_installation(found, circumstances)}
