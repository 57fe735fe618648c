"""Reads the manifests of `-f`."""

from __future__ import annotations

from collections.abc import Sequence

from h9s.applying.manifests import (
    ComposeFileError,
    Manifest,
    UnknownKindsError,
    kind_and_name,
    parse_manifests,
)
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.files import read_manifest_files, source_name
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.read import Query
from h9s.cli.session import Session
from h9s.errors import CommandError


def read_manifests(
    paths: Sequence[str], session: Session, *, strict: bool = False, offline: bool = False
) -> list[Manifest]:
    """Return what `parse_manifests` makes of the files, and print its warnings. Raises what that raises, and
    CommandError if a file cannot be read or the files have no objects."""
    files = list(read_manifest_files(paths, recursive=session.recursive))
    try:
        manifests = parse_manifests(
            files,
            session,
            TerminalReporter(),
            skip_unknown=session.skip_unknown,
            strict=strict,
            offline=offline,
        )
    except UnknownKindsError as error:
        raise CommandError(f"{error.message}; --skip-unknown skips such objects") from error
    except ComposeFileError as error:
        if error.sources[0] == source_name("-"):
            raise ComposeFileError(error.sources, path="-") from error
        raise
    if not manifests:
        raise CommandError(f"there are no objects in {', '.join(map(source_name, paths))}")
    return manifests


def arguments_of_manifests(paths: Sequence[str], session: Session) -> list[tuple[ObjectArgument, Query]]:
    """Return the objects that the files name, each with the namespace to look in. Raises what
    `read_manifests` raises, and CommandError for an object without a name."""
    wanted = []
    for manifest in read_manifests(paths, session):
        metadata = manifest.message.metadata
        if not metadata.name:
            raise CommandError(f"{manifest.source}: {kind_and_name(manifest.message)} has no metadata.name")
        wanted.append((ObjectArgument(manifest.kind, metadata.name), Query(metadata.namespace)))
    return wanted
