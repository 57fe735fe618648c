"""`howbectl stack history|config|diff`: the commands that read a stack's revisions."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s.cli.commands.stack.arguments import existing_stack, stack_argument
from h9s.cli.commands.stack.deploy import name_in_files, project_reader, require_stack_name
from h9s.cli.completion import complete_files, complete_stacks
from h9s.cli.errors import format_error, print_warning
from h9s.cli.options import command, pass_session
from h9s.cli.printers.objects import print_document
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.diagnosis.verdict import count, listed, one_line
from h9s.errors import H9sError, UsageError

if TYPE_CHECKING:
    from h9s._pb.stack_history_pb2 import RevisionContent, StackRevision
    from h9s.client.client import Client
    from h9s.compose import Project
    from h9s.stacks.history.storage import History

#: The exit codes of `stack diff`, which are those of `howbectl diff -f`.
_SAME, _DIFFERENT, _FAILED = 0, 1, 2
_NUMBER = click.IntRange(min=1)


async def _history_of(session: Session, client: Client, name: str) -> History:
    from h9s.cli.stacks.history import require_history

    return await require_history(client, await existing_stack(session, client, name))


@command("history")
@stack_argument
@click.option(
    "-o",
    "--output",
    "--format",
    type=click.Choice(["table", "json", "yaml"]),
    default="table",
    help="The output format. json and yaml also have the images, options, ties and warnings.",
)
@pass_session
def history_command(session: Session, name: str, output: str) -> None:
    """List the last ten revisions of a stack: when, by whom, and what changed.

    UP says whether all services of a revision were up. For the last revision, it is judged now.

    A row without a number shows what was changed without a revision: by hand, by an earlier howbectl, or by
    `stack rm`. This command reads no Secrets, so viewers can use it.
    """
    from h9s.cli.stacks.history import history_document, history_rows, read_standing

    async def work(client: Client) -> None:
        history = await _history_of(session, client, name)
        standing = await read_standing(client, history)
        if output == "table":
            click.echo(align(history_rows(standing, session.now)), nl=False)
        else:
            print_document(history_document(history.stack, standing), output)

    session.run(work)


@command("config")
@stack_argument
@click.option("--revision", "number", type=_NUMBER, metavar="N", help="The revision. Default: the last one.")
@click.option("--file", "path", metavar="PATH", help="Print only this file, byte for byte.")
@click.option("--variables", is_flag=True, help="Print the variables with their values, as a .env file.")
@click.option(
    "--output-dir",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Write the files and .env into this new or empty folder, and print the command that deploys them.",
)
@pass_session
def config_command(
    session: Session,
    name: str,
    number: int | None,
    path: str | None,
    variables: bool,
    output_dir: Path | None,
) -> None:
    """Print the files that a stack was deployed from, as they were written.

    A single file is printed byte for byte, and several get a header each. Binary files, and files of
    variables such as app.env, are then only named. Data folders, large read-only folders and the sources of
    builds are not stored. You need the right to read Secrets.

    \b
    howbectl stack config shop > compose.yaml
    howbectl stack config shop --variables > .env
    howbectl stack config shop --revision 3 --output-dir shop-3
    """
    from h9s.cli.stacks import stored_files
    from h9s.stacks.history.storage import read_content

    if sum([path is not None, variables, output_dir is not None]) > 1:
        raise UsageError("use only one of --file, --variables and --output-dir")

    async def read(client: Client) -> tuple[History, RevisionContent]:
        history = await _history_of(session, client, name)
        return history, await read_content(client, history.stack, history.revision(number))

    history, content = session.run(read)
    if output_dir is not None:
        _export(history, history.revision(number), content, output_dir)
    elif variables:
        click.echo(stored_files.env_file(content), nl=False)
    elif path is not None:
        stored_files.print_file(content, path)
    else:
        stored_files.print_files(content)
        for note in stored_files.notes_on_the_rest(content):
            stored_files.print_note(note)


def _export(history: History, revision: StackRevision, content: RevisionContent, target: Path) -> None:
    from h9s.cli.stacks.exporting import export_warnings, plan_export, write_export
    from h9s.cli.stacks.stored_files import print_note, shown_name

    export = plan_export(history.stack, content)
    write_export(export, target)
    for warning in export_warnings(content, revision, history.revision()):
        print_warning(warning)
    if kept := sorted(path for path, each in content.left_out.items() if not each.fingerprint):
        print_note(
            f"Mounted, but not stored: {', '.join(kept)}. A deploy keeps the stack's volumes as they are."
        )
    print_note(
        f"Wrote {count(len(export.files), 'file')} of revision {revision.number}. To deploy from them:"
    )
    click.echo(shown_name(export.command(target)))


@command("diff")
@click.argument("name", required=False, metavar="[STACK]", shell_complete=complete_stacks)
@click.option(
    "-c",
    "--compose-file",
    "-f",
    "--file",
    "files",
    multiple=True,
    metavar="FILE",
    shell_complete=complete_files,
    help="A Compose file, or - for standard input. The default is that of `stack deploy`.",
)
@click.option(
    "--profile", "profiles", multiple=True, metavar="NAME", help="Also use this profile's services."
)
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    metavar="FILE",
    shell_complete=complete_files,
    help="Read the values of ${VARIABLES} from this file instead of .env.",
)
@click.option("--keep-variables", is_flag=True, help="Give variables that are not set their stored values.")
@click.option(
    "--revision",
    "numbers",
    type=_NUMBER,
    multiple=True,
    metavar="N",
    help="Compare this revision with the files here. Give it twice to compare two revisions.",
)
@click.option("--from", "first", type=_NUMBER, metavar="N", help="The same as the first --revision.")
@click.option("--to", "second", type=_NUMBER, metavar="M", help="The same as the second --revision.")
@click.option("--show-values", is_flag=True, help="Show the values of variables, and not only their names.")
@pass_session
def diff_command(
    session: Session,
    name: str | None,
    files: tuple[str, ...],
    profiles: tuple[str, ...],
    env_files: tuple[str, ...],
    keep_variables: bool,
    numbers: tuple[int, ...],
    first: int | None,
    second: int | None,
    show_values: bool,
) -> None:
    """Compare a stack's stored files with the files here, or two of its revisions.

    Variables and profiles are compared too, and between revisions also images and options. Data folders and
    the sources of builds are not. You need the right to read Secrets, but none to write.

    Exit code 1 means that there are differences, and a higher code means that an error occurred. Unless you
    name a revision, a change by hand since the last one counts as a difference.

    \b
    howbectl stack diff
    howbectl stack diff shop -c compose.yaml -c production.yaml
    howbectl stack diff shop --from 3 --to 5
    """

    async def work(client: Client, stack_name: str) -> bool:
        history = await _history_of(session, client, stack_name)
        if second is not None:
            return await _diff_revisions(client, history, first, second, show_values=show_values)
        return await _diff_here(
            client, history, first, read, keep_variables=keep_variables, show_values=show_values
        )

    try:
        first, second = _chosen_revisions(numbers, first, second)
        if second is not None and (files or profiles or env_files or keep_variables):
            raise UsageError(
                "two revisions are compared without the files here: leave out -c, --profile, --env-file and"
                " --keep-variables"
            )
        require_stack_name(name)
        read = project_reader(name, files, profiles, env_files)
        stack_name = name_in_files(read, keep_variables=keep_variables) if name is None else name
        differs = session.run(lambda client: work(client, stack_name))
    except H9sError as error:
        click.echo(format_error(error), err=True)
        click.get_current_context().exit(_FAILED)
    click.get_current_context().exit(_DIFFERENT if differs else _SAME)


def _chosen_revisions(
    numbers: Sequence[int], first: int | None, second: int | None
) -> tuple[int | None, int | None]:
    """Return the old and the new revision. None stands for the last one, and for the files here."""
    if numbers and (first or second):
        raise UsageError("use either --revision, or --from and --to")
    if len(numbers) > 2:
        raise UsageError("--revision can be given at most twice")
    if second and not first:
        raise UsageError("--to needs --from")
    if numbers:
        return numbers[0], numbers[1] if len(numbers) == 2 else None
    return first, second


async def _diff_revisions(
    client: Client, history: History, first: int | None, second: int, *, show_values: bool
) -> bool:
    """Print how two revisions differ, and the gaps between them. Return whether they differ."""
    from h9s.cli.stacks.comparing import Side, stack_diff
    from h9s.cli.stacks.history import gap_before
    from h9s.cli.stacks.stored_files import print_note
    from h9s.stacks.history.storage import read_content

    revisions = history.revision(first), history.revision(second)
    old, new = [Side(await read_content(client, history.stack, each), each) for each in revisions]
    text = stack_diff(old, new, show_values=show_values)
    click.echo(text, nl=False)
    earlier, later = sorted(each.number for each in revisions)
    for each in history.record.revisions:
        if each.gap and earlier < each.number <= later:
            print_note(f"Without a revision, before revision {each.number}: {one_line(gap_before(each))}.")
    return bool(text)


async def _diff_here(
    client: Client,
    history: History,
    number: int | None,
    read: Callable[[Mapping[str, str]], Project],
    *,
    keep_variables: bool,
    show_values: bool,
) -> bool:
    """Print how the files here differ from a revision, and the present gap. Return whether anything
    differs."""
    from h9s.cli.stacks.comparing import Side, content_here, stack_diff, without_unknowns
    from h9s.cli.stacks.history import present_gap, read_standing
    from h9s.cli.stacks.stored_files import print_note
    from h9s.stacks.history.storage import read_content

    revision, last = history.revision(number), history.revision()
    stored = Side(await read_content(client, history.stack, revision), revision)
    values = {
        name: it.value.decode(errors="surrogateescape") for name, it in stored.content.variables.items()
    }
    project = read(values if keep_variables else {})
    here, unknown = without_unknowns(stored, await content_here(client, history.stack, project, last))
    gap = present_gap(await read_standing(client, history))

    text = stack_diff(stored, Side(here), show_values=show_values)
    click.echo(text, nl=False)
    if text and (stored.content.compose_files, stored.content.profiles) != (
        here.compose_files,
        here.profiles,
    ):
        print_note(f"Revision {revision.number} was deployed with {_arguments_of(stored.content)}.")
    if unknown:
        print_note(f"Only the sync can compare {listed(unknown, 10)}.")
    if built := sorted(name for name, service in revision.services.items() if service.built):
        print_note(f"The sources that {listed(built, 10)} is built from are not compared.")
    if gap:
        print_note(f"Without a revision, since revision {last.number}: {one_line(gap)}.")
    return bool(text) or (bool(gap) and number is None)


def _arguments_of(content: RevisionContent) -> str:
    words = [word for path in content.compose_files for word in ("-c", path)]
    words += [word for profile in content.profiles for word in ("--profile", profile)]
    return shlex.join(words)
