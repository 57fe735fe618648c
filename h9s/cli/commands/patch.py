"""`howbectl patch`."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import click

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.api.manifests.yaml_text import documents
from h9s.api.patch import json_patch, merge_patch, strategic_merge_patch
from h9s.cli.options import command, dry_run_option, object_output_option, objects_argument, pass_session
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.files import decode_text
from h9s.cli.resources.object_arguments import parse_named_arguments
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError


@command("patch")
@objects_argument("KIND NAME | KIND/NAME")
@click.option("-p", "--patch", "text", metavar="JSON|YAML", help="The patch to apply, as JSON or YAML.")
@click.option("--patch-file", type=click.Path(exists=True, dir_okay=False, path_type=Path), metavar="FILE")
@click.option(
    "--type",
    "patch_type",
    type=click.Choice(["strategic", "merge", "json"]),
    default="strategic",
    help="The type of patch: strategic merges lists by their keys, merge replaces lists, and json is a list "
    "of operations.",
)
@click.option(
    "--subresource",
    type=click.Choice(["status", "resize"]),
    help="The subresource to patch: status changes only the status, and resize changes the CPU and memory of "
    "a running pod.",
)
@dry_run_option
@object_output_option("yaml", "json", "name")
@pass_session
def patch_command(
    session: Session,
    arguments: tuple[str, ...],
    text: str | None,
    patch_file: Path | None,
    patch_type: str,
    subresource: str | None,
    dry_run: str,
    output: str | None,
) -> None:
    """Update fields of an object.

    \b
    howbectl patch deploy web -p '{"spec": {"replicas": 3}}'
    howbectl patch deploy web -p 'spec: {template: {spec: {containers: [{name: web, image: nginx:2}]}}}'
    howbectl patch deploy web --type=merge -p '{"metadata": {"labels": {"old": null}}}'
    howbectl patch pod web --type=json -p '[{"op": "remove", "path": "/metadata/labels/old"}]'
    howbectl patch pod web --subresource=resize \\
        -p 'spec: {containers: [{name: web, resources: {limits: {cpu: 2}}}]}'
    """
    wanted = parse_named_arguments(arguments, session.kinds)
    if (text is None) == (patch_file is None):
        raise UsageError("specify the patch with -p or with --patch-file")
    if patch_file is not None:
        text = decode_text(patch_file.read_bytes(), str(patch_file))
    patch = _read(text or "")
    if patch_type != "json" and not isinstance(patch, dict):
        raise UsageError(f"a {patch_type} patch must be an object; --type=json takes a list of operations")
    for argument in wanted:
        if patch_type == "strategic" and argument.kind.is_custom and _needs_strategy(patch):
            raise UsageError(
                f"lists of {argument.kind.plural} cannot be merged by a strategic patch: --type=merge"
                " replaces them, --type=json changes single items"
            )

    def change(message: ApiObject) -> None:
        document = to_dict(message)
        if patch_type == "json":
            patched = json_patch(document, patch)
        elif patch_type == "merge" or isinstance(message, CustomObject):
            patched = merge_patch(document, patch)
        else:
            # With `extended`, setting one field of a union removes the others, and the items of a list are
            # told apart by all their keys, such as port and protocol.
            patched = strategic_merge_patch(document, patch, message.DESCRIPTOR, extended=True)
        if any(patched.get(name) != document[name] for name in ("apiVersion", "kind")):
            raise CommandError("a patch cannot change the kind of an object")
        if patched == to_dict(message):
            # The message stays as it is, with the fields that only gRPC shows.
            return
        changed = from_dict(patched, custom=[session.kinds.of(message)])
        message.CopyFrom(changed)  # type: ignore[arg-type]  # the same kind

    update = partial(
        update_objects,
        objects=wanted,
        change=change,
        session=session,
        done="patched",
        unchanged="patched (no change)",
        dry_run=dry_run,
        subresource=subresource or "",
    )
    print_reports(session.run(update), output=output, dry_run=dry_run)


def _needs_strategy(value: Any) -> bool:
    """Return whether a patch has lists or directives. Otherwise it means the same as a merge patch."""
    if isinstance(value, dict):
        return any(key.startswith("$") or _needs_strategy(item) for key, item in value.items())
    return isinstance(value, list)


def _read(text: str) -> Any:
    found = [document for document in documents(text, source="the patch") if document is not None]
    if len(found) != 1:
        raise UsageError(f"expected one patch, got {len(found)}")
    return found[0]
