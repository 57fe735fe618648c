"""`howbectl notify`."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.cli.errors import print_warning
from h9s.cli.options import DURATION, command, pass_session
from h9s.cli.printers.tables import printable
from h9s.cli.session import Session
from h9s.errors import ForbiddenError

if TYPE_CHECKING:
    from h9s.cli.commands.notify.alerts import Alert
    from h9s.client.client import Client


@command("notify")
@click.option(
    "--webhook",
    "url",
    required=True,
    envvar="H9S_WEBHOOK",
    metavar="URL",
    help="Where to POST the messages; default $H9S_WEBHOOK.",
)
@click.option("--after", type=DURATION, default="2m", help="How long a workload may be unwell; default 2m.")
@click.option("--name", default="h9s", metavar="NAME", help="What messages call the cluster; default h9s.")
@click.option("--test", "is_test", is_flag=True, help="Send one message, and end.")
@pass_session
def notify_command(session: Session, url: str, after: float, name: str, is_test: bool) -> None:
    """Send a message when a workload or a replicated volume stays unwell, a node is lost or a certificate
    nears its end, and another one when it is well again. Runs until it is stopped.

    It looks at the whole cluster, or with -n at one namespace. Several may run at once: only one sends.

    \b
    howbectl notify --webhook https://chat.example.org/hooks/abc --test
    howbectl notify --webhook https://chat.example.org/hooks/abc -n shop --after 5m
    """
    import asyncio

    from h9s.cli.commands.notify.notifier import Notifier
    from h9s.cli.commands.notify.observer import Observer
    from h9s.cli.commands.notify.webhook import Webhook, message, sentence
    from h9s.client.election import NAMESPACE

    webhook = Webhook(url)
    if is_test:
        asyncio.run(webhook.send(message([], cluster=name) | {"text": "A test message of howbectl notify."}))
        click.echo(f"the webhook at {webhook.host} has taken a test message")
        return
    namespace = session.explicit_namespace or ""
    digest = hashlib.sha256(f"{namespace} {url.strip()}".encode()).hexdigest()[:12]
    metadata = meta_pb2.ObjectMeta(name=f"notify-{digest}", namespace=namespace or NAMESPACE)

    async def send(alerts: Sequence[Alert]) -> None:
        await webhook.send(message(alerts, cluster=name))
        for alert in alerts:
            click.echo(printable(sentence(alert)))

    async def work(client: Client) -> None:
        try:
            await client.get(core_pb2.Namespace, metadata.namespace)
        except ForbiddenError as error:
            if namespace:
                raise
            raise ForbiddenError(f"{error.message}; to watch only one namespace, name it with -n") from error
        scope = f"the namespace {namespace}" if namespace else "the cluster"
        click.echo(f"watching {scope}; messages go to {webhook.host}", err=True)
        await Notifier(
            client,
            state=config_pb2.ConfigMap(metadata=metadata),
            cluster=name,
            after=after,
            observe=Observer(client, namespace=namespace, warn=print_warning).observe,
            send=send,
            warn=print_warning,
        ).run()

    session.run(work)
