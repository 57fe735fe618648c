"""Reads the Compose files or the manifests of one folder. Call these through `FolderSource.compute`.

Besides what howbectl refuses, these raise InvalidError for:

- an encrypted Compose file, or a stack whose name is encrypted;
- a service that would have to be built;
- a manifest with encrypted values that sops cannot decrypt.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from h9s import compose
from h9s.api.manifests.text_encoding import decode
from h9s.api.stacks import syncs
from h9s.compose import files
from h9s.compose.decrypting_source import ADVICE
from h9s.compose.reading.encrypted import move_to_secrets
from h9s.errors import InvalidError
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.encrypted_manifests import checked_manifests
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder

_MAX_MANIFEST_BYTES = 16 * 2**20


def read_project(folder: Folder, source: FolderSource) -> compose.Project:
    """Return the folder's project, in which decrypted values are on their way into Secrets."""
    options, directory = folder.options, folder.directory
    # The server's own variables are not for the repository.
    environment = {"PWD": str(directory)}
    compose_files = _paths(directory, options.compose_file) or compose.default_files(directory, environment)
    for file in compose_files:
        if source.hidden_in(files.read_bytes(file)):
            raise InvalidError(
                f"{file} is encrypted: keep a Compose file readable, and encrypt its variables"
            )
    project = compose.read_project(
        compose_files,
        environment=environment,
        env_files=_paths(directory, options.env_file),
        profiles=options.profile,
        name=options.name,
    )
    if encrypted := source.hidden_in(project.name):
        raise InvalidError(f"the stack's name comes from {encrypted}, and {ADVICE}")
    move_to_secrets(project, source)
    _check_builds(project, source)
    return project


def _paths(directory: Path, names: Sequence[str]) -> list[str]:
    return [files.admitted(directory / name) for name in names]


def _check_builds(project: compose.Project, source: FolderSource) -> None:
    for name, service in project.services.items():
        if "build" not in service:
            continue
        if not service.get("image"):
            raise project.places.error(
                ("services", name, "build"),
                "a sync does not build images: give the service an `image` from a registry",
            )
        source.reporter.warn(f"a sync does not build images: service {name} runs its `image` as it is")


def read_manifest_texts(folder: Folder, source: FolderSource) -> list[tuple[str, str]]:
    """Return pairs of a file's name and a text with manifests, decrypted if need be."""
    named_texts = []
    for file in folder.manifests:
        named_texts += [(source.name(file), text) for text in _texts_of(file, source)]
    return named_texts


def _texts_of(file: Path, source: FolderSource) -> list[str]:
    source.admit(file)
    name = source.name(file)
    if not source.disk.is_file(file) or source.disk.status(file).st_size > _MAX_MANIFEST_BYTES:
        raise InvalidError(f"{name} is not a file of at most {_MAX_MANIFEST_BYTES // 2**20} MiB")
    stored = source.disk.read(file)
    text = decode(stored, name)
    if sops.is_encrypted(stored):
        plain = source.checkout.decrypt(file, stored).decode(errors="replace")
        return list(checked_manifests(text, plain, name))
    if syncs.SOPS_MARK in text:
        raise InvalidError(f"{name} has encrypted values, but has no sops metadata")
    return [text]
