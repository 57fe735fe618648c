"""`howbectl notify`."""

from __future__ import annotations

from typing import TYPE_CHECKING, TextIO

import click
from click.core import ParameterSource

from h9s._pb import core_pb2
from h9s.cli.errors import print_warning
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.errors import ForbiddenError, UsageError
from h9s.settings.table import Notifications
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("notify")
@click.option(
    "--webhook",
    "url",
    envvar="H9S_WEBHOOK",
    metavar="URL",
    help="The URL to POST the messages to; default $H9S_WEBHOOK.",
)
@click.option(
    "--webhook-file",
    "file",
    type=click.File(errors="replace"),
    metavar="FILE",
    help="Read the URL from this file, or from standard input if it is -.",
)
@setting_option(Notifications, "after")
@setting_option(Notifications, "name", "--name", metavar="NAME")
@click.option(
    "--test",
    "is_test",
    is_flag=True,
    help="Send a test message and exit. Without other options, this tests the saved webhook.",
)
@click.option(
    "--save",
    is_flag=True,
    help="Save the setting, so that the cluster's servers send the messages, and exit.",
)
@click.option("--show", is_flag=True, help="Show the saved setting, and which servers use it.")
@click.option("--remove", is_flag=True, help="Remove the saved setting.")
@pass_session
def notify_command(
    session: Session,
    *,
    url: str | None,
    file: TextIO | None,
    after: float,
    name: str,
    is_test: bool,
    save: bool,
    show: bool,
    remove: bool,
) -> None:
    """Send a message when a workload or replicated volume stays unhealthy, a node is lost, a backup is
    overdue or a certificate is about to expire, and another message when the problem is resolved. The command
    runs until you stop it. With --save, the servers do this instead, even after a reboot.

    It watches the whole cluster, or one namespace with -n. If several notifiers run at the same time, only
    one of them sends messages.

    \b
    howbectl notify --webhook https://chat.example.org/hooks/abc --test
    howbectl notify --webhook https://chat.example.org/hooks/abc -n shop --after 5m
    howbectl notify --webhook-file hook.txt --name production --test --save
    """
    import asyncio

    from h9s.cli.commands.notify import saved
    from h9s.client.election import NAMESPACE
    from h9s.notifier.notifier import notifier_for
    from h9s.notifier.webhook import Webhook, message

    namespace = session.explicit_namespace or ""
    _check_options(click.get_current_context(), namespace)
    if show or remove:
        session.run(saved.show if show else saved.remove)
        return
    if file or url:
        given_url = file.read() if file else str(url)
        setting = Notifications(given_url.strip(), after, name)
    else:
        setting = Notifications.of(session.run(saved.read))
    webhook = Webhook(setting.url)
    if is_test:
        test = message([], cluster=setting.cluster) | {"text": "This is a test message from howbectl notify."}
        asyncio.run(webhook.send(test))
        click.echo(f"the webhook at {webhook.host} accepted a test message")
    if save:
        session.run(lambda client: saved.save(client, setting))
    if is_test or save:
        return

    async def work(client: Client) -> None:
        try:
            # The result is not needed: this only fails early if the namespace is missing or forbidden.
            await client.get(core_pb2.Namespace, namespace or NAMESPACE)
        except ForbiddenError as error:
            if namespace:
                raise
            raise ForbiddenError(f"{error.message}; to watch only one namespace, use -n") from error
        scope = f"the namespace {namespace}" if namespace else "the cluster"
        click.echo(f"watching {scope}; messages go to {webhook.host}", err=True)
        await notifier_for(client, setting, namespace, on_sent=_print, warn=print_warning).run()

    session.run(work)


def _print(sentence: str) -> None:
    click.echo(printable(sentence))


def _check_options(ctx: click.Context, namespace: str) -> None:
    given = {name for name in ctx.params if ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE}
    if namespace and given & {"save", "show", "remove"}:
        raise UsageError("the saved setting applies to the whole cluster, so -n cannot be used")
    if given & {"show", "remove"}:
        if len(given) > 1:
            raise UsageError("--show and --remove cannot be used with other options")
        return
    has_both = given >= {"url", "file"}
    # --test alone needs no URL, because it tests the saved webhook.
    has_enough = ctx.params["url"] or ctx.params["file"] or given == {"is_test"}
    if has_both or not has_enough:
        raise click.UsageError("specify the URL with one of --webhook, --webhook-file or $H9S_WEBHOOK", ctx)
