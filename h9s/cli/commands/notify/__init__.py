"""`howbectl notify`."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, TextIO

import click
from click.core import ParameterSource

from h9s._pb import core_pb2
from h9s.api.cluster.notifications import distinct, recipients_problem
from h9s.cli.errors import print_warning
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.errors import CommandError, ForbiddenError, UsageError
from h9s.settings.table import Notifications
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.notifier.destinations import Destination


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
@click.option(
    "--recipient",
    "recipients",
    multiple=True,
    metavar="URL",
    help="An Apprise URL of a mailbox, a chat or another service; may be repeated.",
)
@click.option(
    "--recipient-file",
    type=click.File(encoding="utf-8-sig", errors="replace"),
    metavar="FILE",
    help="Read such URLs from this file, one on each line, or from standard input if it is -.",
)
@setting_option(Notifications, "after")
@setting_option(Notifications, "name", "--name", metavar="NAME")
@click.option(
    "--test",
    "is_test",
    is_flag=True,
    help="Send a test message and exit. Without other options, this tests the saved setting.",
)
@click.option(
    "--save",
    is_flag=True,
    help="Save the setting, so that the cluster's servers send the messages, and exit.",
)
@click.option("--show", is_flag=True, help="Show the saved setting, and which servers use it.")
@click.option("--remove", is_flag=True, help="Remove the saved setting, with all its recipients.")
@click.option("--remove-recipient", metavar="ID", help="Remove one saved recipient. --show lists the ids.")
@pass_session
def notify_command(
    session: Session,
    *,
    url: str | None,
    file: TextIO | None,
    recipients: tuple[str, ...],
    recipient_file: TextIO | None,
    after: float,
    name: str,
    is_test: bool,
    save: bool,
    show: bool,
    remove: bool,
    remove_recipient: str | None,
) -> None:
    """Send a message when a workload or replicated volume stays unhealthy, a node is lost, a backup is
    overdue or a certificate is about to expire, and another message when the problem is resolved. The command
    runs until you stop it. With --save, the servers do this instead, even after a reboot.

    It watches the whole cluster, or one namespace with -n. If several notifiers run at the same time, only
    one of them sends messages.

    Messages go to one webhook, which gets JSON, and to recipients such as e-mail, Telegram, Discord or ntfy.
    --save adds recipients to the saved ones, and replaces the webhook if you give one.

    \b
    howbectl notify --webhook https://chat.example.org/hooks/abc --test
    howbectl notify --webhook https://chat.example.org/hooks/abc -n shop --after 5m
    howbectl notify --webhook-file hook.txt --name production --test --save
    howbectl notify --recipient ntfys://ntfy.example.org/alerts --test --save
    """
    import asyncio

    from h9s.cli.commands.notify import saved
    from h9s.client.election import NAMESPACE
    from h9s.notifier.destinations import destinations_of
    from h9s.notifier.notifier import notify

    namespace = session.explicit_namespace or ""
    ctx = click.get_current_context()
    given = {name for name in ctx.params if ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE}
    _check_options(ctx, given, namespace)
    if show or remove:
        session.run(saved.show if show else saved.remove)
        return
    if remove_recipient is not None:
        session.run(lambda client: saved.remove_recipient(client, remove_recipient))
        return
    if file or url or recipients or recipient_file:
        setting = Notifications(_webhook_url(url, file), after, name, _recipients(recipients, recipient_file))
    else:
        setting = Notifications.of(session.run(saved.read))
    destinations = destinations_of(setting)
    asyncio.run(_try(destinations, setting.cluster, is_test=is_test))
    if save:
        session.run(lambda client: saved.save(client, lambda old: _merged(old, setting, given)))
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
        labels = ", ".join(each.label for each in destinations)
        click.echo(printable(f"watching {scope}; messages go to {labels}"), err=True)
        await notify(client, setting, namespace, on_sent=_print, warn=print_warning)

    session.run(work)


def _webhook_url(url: str | None, file: TextIO | None) -> str:
    text = (file.read() if file else url or "").strip()
    if file and not text:
        raise UsageError("--webhook-file has no URL")
    return text


def _recipients(urls: tuple[str, ...], file: TextIO | None) -> tuple[str, ...]:
    lines = [line.strip() for line in file or ()]
    from_file = [line for line in lines if line and not line.startswith("#")]
    if file and not from_file:
        raise UsageError("--recipient-file has no URL")
    recipients = distinct((*map(str.strip, urls), *from_file))
    if problem := recipients_problem(recipients):
        raise UsageError(f"the recipients {problem}")
    return recipients


async def _try(destinations: list[Destination], cluster: str, *, is_test: bool) -> None:
    """Check each destination, or send it a test message. Raises CommandError if any fails."""
    from h9s.notifier.destinations import WebhookDestination
    from h9s.notifier.webhook import DeliveryError

    failures = []
    for each in destinations:
        try:
            if is_test:
                await each.test(cluster)
                prefix = "the webhook at " if isinstance(each, WebhookDestination) else ""
                _print(f"{prefix}{each.label} accepted a test message")
            else:
                await each.check()
        except DeliveryError as error:
            failures.append(error.message)
    if failures:
        raise CommandError("; ".join(failures))


def _merged(old: Notifications, new: Notifications, given: set[str]) -> Notifications:
    """Return the setting to save. A webhook comes with all options, so those that are not given return to
    their defaults. Recipients alone leave such options as they are."""
    recipients = distinct((*old.recipients, *new.recipients))
    if new.url:
        return replace(new, recipients=recipients)
    after = new.after if "after" in given else old.after
    return Notifications(old.url, after, new.cluster if "name" in given else old.cluster, recipients)


def _print(sentence: str) -> None:
    click.echo(printable(sentence))


def _check_options(ctx: click.Context, given: set[str], namespace: str) -> None:
    if namespace and given & {"save", "show", "remove", "remove_recipient"}:
        raise UsageError("the saved setting applies to the whole cluster, so -n cannot be used")
    if given & {"show", "remove", "remove_recipient"}:
        if len(given) > 1:
            raise UsageError("--show, --remove and --remove-recipient cannot be used with other options")
        return
    has_both = given >= {"url", "file"}
    # --test alone needs no URL, because it tests the saved setting.
    has_enough = ctx.params["url"] or given & {"file", "recipients", "recipient_file"} or given == {"is_test"}
    if has_both or not has_enough:
        raise click.UsageError(
            "specify a --recipient, or a webhook with one of --webhook, --webhook-file or $H9S_WEBHOOK", ctx
        )
