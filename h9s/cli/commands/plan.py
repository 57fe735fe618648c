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
    help="Simulate the loss of this machine. Repeat it to lose several at the same time.",
)
@click.option("--any-node", is_flag=True, help="Simulate the loss of each machine in turn.")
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
    """Preview the effect of `apply`, of losing a machine, or of both. Nothing is changed.

    The plan runs the cluster's controllers and scheduler on a copy of the cluster. It assumes that images can
    be pulled, that Secrets have the required keys, and that pods become ready, unless existing pods of the
    same template do not. It does not consult operators, autoscalers or a second scheduler, and it calls no
    webhooks for pods. If pods compete for the last free capacity, or replace each other one by one, they may
    end up on other nodes than planned. The plan names only objects that you are allowed to list, and
    simulating the loss of a machine requires permission to list nodes. The cluster can have up to 30,000
    objects, and up to 200 nodes for --any-node.

    \b
    Exit codes:
    0  Nothing changes, and there are no problems.
    1  An error occurred.
    2  Objects change, and there are no problems.
    3  Something would not fit, or would stop although you did not ask for that.

    \b
    howbectl plan -f web.yaml
    howbectl plan --without-node n2
    howbectl plan --any-node
    howbectl plan -f web.yaml --any-node
    """
    if not (filenames or lost or any_node):
        raise UsageError("specify manifests with -f, or machines with --without-node or --any-node")
    if lost and any_node:
        raise UsageError(
            "--any-node simulates the loss of each machine, so it cannot be used with --without-node"
        )
    # --field-manager has a default, so it does not count as a given option.
    is_plain = not any(value for name, value in options.items() if name != "field_manager")
    if not (filenames or is_plain):
        raise UsageError("the options of `apply` require -f")
    question = Question(tuple(name.removeprefix("node/") for name in lost), any_node, output)
    context = click.get_current_context()
    if not filenames:
        context.exit(session.run(question.answer))
    from h9s.applying.manifests import ComposeFileError
    from h9s.cli.commands.apply import deploy_compose_files, read_application

    try:
        application = read_application(session, filenames, **options)
    except ComposeFileError as error:
        # These are Compose files. Given a `question`, the deploy only plans, and changes nothing.
        deploy_compose_files(error, filenames, is_plain=is_plain, question=question)
        return
    context.exit(
        session.run(lambda client: question.answer(client, lambda: application(client, dry_run="server")))
    )
