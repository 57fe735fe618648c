"""`howbectl edit`."""

from __future__ import annotations

from functools import partial

from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import load_manifests, to_yaml
from h9s.applying.apply import identity_of
from h9s.cli.editor import edit_until_accepted, without_comments
from h9s.cli.options import command, objects_argument, pass_session, show_managed_fields_option
from h9s.cli.printers.objects import as_shown, object_name, print_reports
from h9s.cli.resources.object_arguments import parse_named_arguments
from h9s.cli.resources.write import replace_objects
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import CommandError, InvalidError, UsageError


@command("edit")
@objects_argument("KIND NAME | KIND/NAME")
@show_managed_fields_option
@pass_session
def edit_command(session: Session, arguments: tuple[str, ...]) -> None:
    """Edit an object in the editor set in $KUBE_EDITOR, $VISUAL or $EDITOR.

    If the cluster rejects the change, the editor opens again and shows why. To cancel, close it without
    making another change. Your text is then saved to a file.

    \b
    howbectl edit deploy/web
    """
    wanted = parse_named_arguments(arguments, session.kinds)
    if len(wanted) != 1:
        raise UsageError("edit takes one object at a time")
    (argument,) = wanted
    before = session.run(lambda client: get_object(client, argument.kind, argument.name, session.namespace))
    after = edit_until_accepted(
        to_yaml(as_shown(before)), partial(_write, session, before), name=object_name(before)
    )
    before.metadata.resource_version = after.metadata.resource_version
    if after == before:
        raise CommandError(
            f"{object_name(before)} was not changed: only the cluster writes the fields that you edited"
        )
    print_reports([(after, "edited")])


def _write(session: Session, before: ApiObject, text: str) -> ApiObject:
    """Write the edited object. Raises InvalidError, ConflictError and other errors of the cluster."""
    found = load_manifests(without_comments(text), custom=[session.kinds.of(before)])
    if len(found) != 1 or identity_of(found[0]) != identity_of(before):
        raise InvalidError(
            f"this must remain {object_name(before)} in namespace {before.metadata.namespace!r}"
        )
    return session.run(lambda client: replace_objects(client, found, session=session, patch=True))[0]
