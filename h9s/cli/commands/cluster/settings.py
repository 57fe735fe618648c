"""`howbectl cluster settings`. Its imports are inside the functions, because every `cluster` command loads
this module and must start quickly."""

from __future__ import annotations

import json

import click

from h9s.cli.errors import print_warning
from h9s.cli.options import group, output_option, pass_session
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

_dry_run = click.option(
    "--dry-run", is_flag=True, help="Only check the document, and show what would change."
)


@group("settings", invoke_without_command=True)
@output_option("yaml", "json")
@pass_session
def settings_command(session: Session, output: str | None) -> None:
    """Show all settings of the cluster, or change them.

    The output is one YAML document without credentials. Its comments say where each section is kept.

    \b
    howbectl cluster settings > settings.yaml
    howbectl cluster settings apply -f settings.yaml --dry-run
    howbectl cluster settings edit
    """
    from h9s.api.manifests import yaml_text

    if click.get_current_context().invoked_subcommand is None:
        text = _document(session, keeps_comments=output != "json")
        click.echo(
            json.dumps(next(yaml_text.documents(text)), indent=4) if output == "json" else text.rstrip()
        )
    elif output:
        raise UsageError("-o is only for showing the settings")


@settings_command.command("apply")
@click.option(
    "-f",
    "--filename",
    "filenames",
    multiple=True,
    required=True,
    metavar="FILE",
    help="The file with the settings, or - for standard input.",
)
@_dry_run
@pass_session
def _apply(session: Session, filenames: tuple[str, ...], dry_run: bool) -> None:
    """Apply a document of settings. Either all of its changes are made, or none.

    Settings that the document leaves out keep their values. The value null resets a setting, or turns a
    section off. A document with a `version` is refused if the settings have changed since it was printed.

    \b
    echo 'rebalancing: {after: 10m}' | howbectl cluster settings apply -f -
    """
    from h9s.cli.resources.files import read_manifest_files
    from h9s.cli.resources.settings import apply_settings

    (source, text), *others = read_manifest_files(filenames, recursive=False)
    if others:
        raise CommandError("the settings are one document: name one file")
    session.run(lambda client: apply_settings(client, text, source=source, dry_run=dry_run))


@settings_command.command("edit")
@_dry_run
@pass_session
def _edit(session: Session, dry_run: bool) -> None:
    """Edit the settings in the editor of $KUBE_EDITOR, $VISUAL or $EDITOR.

    If the document has a mistake, the editor opens again and shows it.
    """
    from h9s.cli.editor import edit_until_accepted
    from h9s.cli.resources.settings import apply_settings

    def write(text: str) -> None:
        session.run(lambda client: apply_settings(client, text, dry_run=dry_run))

    edit_until_accepted(_document(session), write, name="the cluster")


def _document(session: Session, *, keeps_comments: bool = True) -> str:
    """Return the settings as YAML, and warn of sections that are not shown. `keeps_comments` says that the
    user will see the YAML's comments, which give the reasons, so one warning can cover several sections."""
    from h9s.client.cluster.settings import read_settings
    from h9s.settings.document import as_yaml

    settings = session.run(read_settings)
    if keeps_comments and len(settings.problems) > 1:
        print_warning(
            f"these sections are not shown, and their comments say why: {', '.join(settings.problems)}"
        )
    else:
        for section, problem in settings.problems.items():
            print_warning(f"{section} is not shown: {problem}")
    return as_yaml(settings)
