"""Finds out whether Traefik's files make every HTTPS router ask for a client certificate.

The TLS options named `default` apply to each router that names no others, so no label shows them. Only the
file provider can define them.

In the functions, `service` is Traefik's service in the Compose project `model`, and `options` are Traefik's
settings, such as `providers.file.directory`. A mount is marked `local` if its source is on the computer that
deploys, so that it can be read here.
"""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from h9s.api.manifests import yaml_text
from h9s.compose import files
from h9s.compose.project import Model
from h9s.errors import InvalidError

_SUFFIXES = (".yml", ".yaml", ".toml")


def default_demand(service: Model, model: Model, options: Mapping[str, str]) -> str:
    """Return why the project's files may have `clientAuth` in the default TLS options, or "" if they cannot.

    The files are read as Traefik's file provider reads them. Raises InvalidError if a file cannot be opened.
    """
    for wanted in _provider_paths(options):
        for name, content in _files_at(wanted, service, model):
            # An encrypted file counts too. Nothing of its content gets into a message.
            if demand := _demand_of(name, files.SOURCE.get().reveal(content).decode(errors="replace")):
                return demand
    return ""


def unseen_files(service: Model, options: Mapping[str, str]) -> Iterator[str]:
    """Yield the mounts from which the file provider reads, and which are not in the project."""
    for wanted in _provider_paths(options):
        for entry in service.get("volumes", ()):
            target = PurePosixPath(entry["target"])
            is_read = wanted.is_relative_to(target) or target.is_relative_to(wanted)
            if is_read and entry.get("source") and not entry.get("local"):
                yield entry["source"]


def _provider_paths(options: Mapping[str, str]) -> list[PurePosixPath]:
    given = (options.get("providers.file.filename"), options.get("providers.file.directory"))
    return [PurePosixPath("/", path) for path in given if path]


def _files_at(wanted: PurePosixPath, service: Model, model: Model) -> Iterator[tuple[str, bytes]]:
    """Yield the names and contents of the files that the container has at or below a path."""
    for entry in service.get("volumes", ()):
        if not entry.get("local"):
            continue
        source = Path(entry["source"])
        target = PurePosixPath(entry["target"])
        if wanted.is_relative_to(target):
            source, target = source / wanted.relative_to(target), wanted
        elif not target.is_relative_to(wanted):
            continue
        for name, path, _ in files.walk(source):
            if (target / name).suffix in _SUFFIXES and files.disk().is_file(path):
                yield (target / name).name, files.read_bytes(path)
    for entry in service.get("configs", ()):
        target = PurePosixPath("/", entry.get("target", entry["source"]))
        if target.is_relative_to(wanted):
            config = model["configs"][entry["source"]]
            if "file" in config:
                yield target.name, files.read_bytes(config["file"])
            else:
                yield target.name, config.get("content", "").encode()


def _demand_of(name: str, text: str) -> str:
    """Return why one file may have `clientAuth` in the default TLS options, or "" if it does not."""
    lines = [line for line in text.lower().splitlines() if not line.lstrip().startswith("#")]
    if not any("clientauth" in line for line in lines):
        return ""
    try:
        documents = [tomllib.loads(text)] if name.endswith(".toml") else list(yaml_text.documents(text))
    except (InvalidError, tomllib.TOMLDecodeError):
        return f"Traefik's file {name} mentions clientAuth and cannot be read: it may be a template"
    if any(_has_path(document, ["tls", "options", "default", "clientauth"]) for document in documents):
        return "the TLS options default@file ask for client certificates"
    return ""


def _has_path(value: Any, path: list[str]) -> bool:
    """Return whether a document has these nested keys. Like Traefik, it ignores their case."""
    if not path:
        return True
    return isinstance(value, dict) and any(
        _has_path(item, path[1:]) for key, item in value.items() if str(key).lower() == path[0]
    )
