"""Applies a document of settings in one transaction, and prints what has changed."""

from __future__ import annotations

from functools import partial

import click

from h9s._pb.core_pb2 import Node
from h9s.api.manifests import yaml_text
from h9s.api.objects import from_any
from h9s.cli.errors import print_warning
from h9s.cli.reporter import TerminalReporter
from h9s.client.client import Client
from h9s.client.cluster.settings import read_settings, writes_between
from h9s.client.objects.commits import commit
from h9s.client.objects.updates import read_merge_write
from h9s.errors import FieldError, InvalidError, RefusedError
from h9s.settings.changes import Changes, path_in_document, refusal
from h9s.settings.document import InForce
from h9s.settings.table import MachineDefaults, Oidc
from h9s.syntax.control_characters import printable

#: The longest document, in characters. It has room for a CA certificate for each of several hundred machines.
_MAX_LENGTH = 2 << 20


async def apply_settings(client: Client, text: str, *, source: str = "", dry_run: bool = False) -> None:
    """Apply all of the document or nothing. Raises InvalidError for its mistakes, and other H9sErrors."""
    if len(text) > _MAX_LENGTH:
        raise InvalidError(f"a settings document can be at most {_MAX_LENGTH >> 20} MiB")
    parsed = yaml_text.documents(text, source=source, max_alias_bytes=_MAX_LENGTH)
    documents = [each for each in parsed if each is not None]
    if len(documents) != 1:
        raise InvalidError(f"expected one YAML document with settings, found {len(documents)}")

    async def write(found: InForce) -> Changes:
        changes = Changes(documents[0], found)
        for values in changes.groups:
            if isinstance(values, Oidc):
                changes.warnings += await _try_provider(client, values)
            elif isinstance(values, MachineDefaults) and values.vip:
                await _require_free(client, values)
        writes = list(writes_between(found.objects, changes.objects))
        try:
            if writes:
                await commit(client, writes, TerminalReporter(), dry_run=dry_run)
        except InvalidError as error:
            if error.operation is None or not error.field_errors:
                raise
            # The error names fields of a stored object. Name their places in the user's document instead.
            refused = from_any(writes[error.operation].object)
            raise refusal(
                FieldError(path_in_document(refused, each.path), each.message) for each in error.field_errors
            ) from error
        return changes

    changes = await read_merge_write(client, partial(read_settings, client), write)
    for warning in changes.warnings:
        print_warning(warning)
    for line in (*changes.lines, *(values.note for values in changes.groups if values.note)):
        click.echo(printable(line))
    result = "settings configured" if changes.lines else "settings unchanged"
    click.echo(f"{result} (dry run)" if dry_run else result)


async def _try_provider(client: Client, values: Oidc) -> list[str]:
    """Return the warnings of the trial that `howbectl oidc set` makes too."""
    try:
        return list((await client.sessions.try_provider(values.data())).warnings)
    except (InvalidError, RefusedError) as error:
        raise refusal([FieldError(values.section, error.message)]) from error


async def _require_free(client: Client, values: MachineDefaults) -> None:
    """Refuse a virtual address that belongs to a machine. Replicas are checked as well as Nodes, because a
    server that runs no pods has no Node."""
    owners = {
        each.api_address.rpartition(":")[0]: each.id for each in (await client.cluster_status()).replicas
    }
    for node in (await client.list(Node)).items:
        # Ignore ExternalIP addresses, because a server reports the virtual address there.
        own = (each.address for each in node.status.addresses if each.type == "InternalIP")
        owners |= dict.fromkeys(own, node.metadata.name)
    if owner := owners.get(values.vip):
        problem = f"{values.vip} is the address of {owner}: choose one that no machine has"
        raise refusal([FieldError(f"{values.section}.vip", problem)])
