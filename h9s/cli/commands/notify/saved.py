"""Saves, shows and removes the setting that tells the servers where to send notifications."""

from __future__ import annotations

import asyncio

import click

from h9s._pb.config_pb2 import Secret
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.api.cluster.notifications import NAME, NAMESPACE, NOTIFIER
from h9s.cli.cluster_status import is_renewed
from h9s.cli.errors import print_warning
from h9s.client import election
from h9s.client.client import Client
from h9s.errors import CommandError, NotFoundError
from h9s.notifier.webhook import Webhook
from h9s.settings.table import Notifications
from h9s.syntax.control_characters import printable
from h9s.syntax.durations import human_duration

#: How many times to check whether all servers use a new setting.
_MAX_POLLS = 60
#: The seconds between two of these checks.
_INTERVAL = 0.25
_UNSET = "no setting is saved; use `howbectl notify --save` to save one"
_CURE = "start or upgrade servers that are down or older, and see `journalctl -u h9s` on the others"


async def save(client: Client, setting: Notifications) -> None:
    """Replace the setting, and wait for the servers. Raises CommandError if none follows it."""
    try:
        secret = await client.update(setting.as_object())
    except NotFoundError:
        secret = await client.create(setting.as_object())
    await _describe(client, secret, polls_left=_MAX_POLLS)


async def read(client: Client) -> Secret:
    """Return the Secret with the setting. Raises CommandError if there is none."""
    secret, _ = await client.look_up(Secret, NAME, NAMESPACE)
    if secret is None:
        raise CommandError(_UNSET)
    return secret


async def show(client: Client) -> None:
    """Print the saved setting. Raises CommandError unless there is one that a server follows."""
    await _describe(client, await read(client), polls_left=0)


async def remove(client: Client) -> None:
    """Remove the setting, if there is one."""
    try:
        await client.delete(Secret, NAME, NAMESPACE)
    except NotFoundError:
        click.echo(_UNSET)
    else:
        click.echo("removed: the servers no longer send messages")


async def _describe(client: Client, secret: Secret, *, polls_left: int) -> None:
    """Print the setting and the servers that use it. Waits for all servers, for at most `polls_left`
    intervals."""
    setting = Notifications.of(secret)
    options = f"--name {setting.cluster}, --after {human_duration(setting.after)}"
    click.echo(printable(f"saved: messages go to {Webhook(setting.url).host} ({options})"))
    # Count machines, not replicas: the replicas of `h9s up` share one machine, which has one notifier.
    servers = len({each.api_address.rpartition(":")[0] for each in (await client.cluster_status()).replicas})
    while len(senders := await _senders(client, secret)) < max(servers, 1) and polls_left:
        polls_left -= 1
        await asyncio.sleep(_INTERVAL)
    if not senders:
        raise CommandError(f"no server is using the setting, so no message is sent: {_CURE}")
    click.echo(printable(f"servers that send them: {', '.join(senders)}"))
    if len(senders) < servers:
        print_warning(f"these are only {len(senders)} of {servers}: {_CURE}")


async def _senders(client: Client, secret: Secret) -> list[str]:
    """Return the servers whose notifier runs, and has renewed its Lease since the setting was written."""
    leases = await client.list(Lease, election.NAMESPACE, label_selector=f"{COMPONENT_LABEL}={NOTIFIER}")
    return sorted(
        lease.spec.holder_identity
        for lease in leases.items
        if is_renewed(lease, client.clock.wall())
        and int(lease.metadata.resource_version) > int(secret.metadata.resource_version)
    )
