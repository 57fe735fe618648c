"""`howbectl plan`."""

from __future__ import annotations

from typing import Any

import click

from h9s.cli.completion import complete_nodes
from h9s.cli.options import (
    apply_options,
    command,
    filename_option,
    output_option,
    pass_session,
    prune_options,
    selector_option,
)
from h9s.cli.plans import Question
from h9s.cli.session import Session
from h9s.errors import UsageError


@command("plan")
@filename_option(required=False)
@click.option(
    "--without-node",
    "lost",
    multiple=True,
    metavar="NAME",
    shell_complete=complete_nodes,
    help="If this machine were lost; repeat it for several at once.",
)
@click.option("--any-node", is_flag=True, help="If any one machine were lost: tries each.")
@selector_option
@prune_options
@apply_options
@output_option("json", "yaml")
@pass_session
def plan_command(
    session: Session,
    /,
    filenames: tuple[str, ...],
    lost: tuple[str, ...],
    any_node: bool,
    output: str | None,
    **options: Any,
) -> None:
    """Show what would happen after `apply`, or without a machine, or both. Changes nothing.

    The cluster's controllers and scheduler run on a copy of it. The plan takes it that images can be pulled,
    that Secrets have their keys, and that pods get ready, unless those of the same template do not. It asks
    no operator, autoscaler or second scheduler, and no webhook about pods. Where pods compete for the last
    room, or replace each other one by one, timing can give them other nodes. It names only objects that you
    may list; for machines you must be allowed to list nodes. A cluster
    may have 30,000 objects, and for --any-node 200 nodes.

    \b
    Exit code 0: nothing changes, and all is well. 1: an error. 2: objects change, and all is well.
    3: something would not fit, or would stop although you did not ask for that.

    \b
    howbectl plan -f web.yaml
    howbectl plan --without-node n2
    howbectl plan --any-node
    howbectl plan -f web.yaml --any-node
    """
    if not (filenames or lost or any_node):
        raise UsageError("name manifests with -f, or machines with --without-node or --any-node")
    if lost and any_node:
        raise UsageError("--any-node tries each machine: leave out --without-node")
    is_plain = not any(value for name, value in options.items() if name != "field_manager")
    if not (filenames or is_plain):
        raise UsageError("the options of `apply` need -f")
    question = Question(tuple(name.removeprefix("node/") for name in lost), any_node, output)
    context = click.get_current_context()
    if not filenames:
        context.exit(session.run(question.answer))
    from h9s.cli.commands.apply import deploy_compose_files, read_application
    from h9s.cli.resources.manifests import ComposeFileError

    try:
        application = read_application(session, filenames, **options)
    except ComposeFileError as error:
        deploy_compose_files(error, filenames, is_plain=is_plain, question=question)
        return
    context.exit(
        session.run(lambda client: question.answer(client, lambda: application(client, dry_run="server")))
    )
