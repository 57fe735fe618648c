"""Saves, shows and removes the setting that tells the servers where to send notifications."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import click

from h9s._pb.config_pb2 import Secret
from h9s.api.cluster.notifications import NAME, NAMESPACE
from h9s.cli.errors import print_warning
from h9s.client.client import Client
from h9s.errors import CommandError, NotFoundError
from h9s.notifier import saved
from h9s.notifier.destinations import destinations_of, id_of
from h9s.settings.table import Notifications
from h9s.syntax.control_characters import printable
from h9s.syntax.durations import human_duration

#: How many times to check whether all servers use a new setting.
_MAX_POLLS = 60
#: The seconds between two of these checks.
_INTERVAL = 0.25
_UNSET = "no setting is saved; use `howbectl notify --save` to save one"
_REMOVED = "removed: the servers no longer send messages"
_CURE = "start or upgrade servers that are down or older, and see `journalctl -u h9s` on the others"


async def save(client: Client, edit: Callable[[Notifications], Notifications]) -> None:
    """Change the setting, and wait for the servers. Raises CommandError if none follows it."""
    problem = saved.problem_of(await saved.read_secret(client))
    await saved.change(client, edit)
    if problem:
        print_warning(f"the earlier setting was invalid, so only its valid parts were kept: {problem}")
    secret = await saved.read_secret(client)
    if secret is None:
        click.echo(_REMOVED)
    else:
        await _describe(client, secret, polls_left=_MAX_POLLS)


async def read(client: Client) -> Secret:
    """Return the Secret with the setting. Raises CommandError if there is none."""
    secret = await saved.read_secret(client)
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
        click.echo(_REMOVED)


async def remove_recipient(client: Client, id_: str) -> None:
    """Remove one recipient, or the webhook. Raises NotFoundError if none has this id."""
    await save(client, lambda old: saved.without_destination(old, id_))


async def _describe(client: Client, secret: Secret, *, polls_left: int) -> None:
    """Print the setting and the servers that use it. Waits for all servers, for at most `polls_left`
    intervals."""
    setting = saved.setting_in(secret)
    destinations = destinations_of(setting)
    options = f"--name {setting.cluster}, --after {human_duration(setting.after)}"
    click.echo(printable(f"saved: messages go to {', '.join(it.label for it in destinations)} ({options})"))
    for each in destinations:
        # A webhook alone needs no id, because --remove removes it.
        if setting.recipients:
            click.echo(printable(f"  {id_of(each)}  {each.label}"))
        if failure := await saved.failure_of(client, each):
            print_warning(f"messages are waiting: {failure}")
    # Count machines, not replicas: the replicas of `h9s up` share one machine, which has one notifier.
    servers = len({each.api_address.rpartition(":")[0] for each in (await client.cluster_status()).replicas})
    while len(senders := await saved.senders(client, secret)) < max(servers, 1) and polls_left:
        polls_left -= 1
        await asyncio.sleep(_INTERVAL)
    if not senders:
        raise CommandError(f"no server is using the setting, so no message is sent: {_CURE}")
    click.echo(printable(f"servers that send them: {', '.join(senders)}"))
    if len(senders) < servers:
        print_warning(f"these are only {len(senders)} of {servers}: {_CURE}")
