"""Reads and changes the setting that the servers follow. howbectl and the gateway share this."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import COMPONENT_LABEL
from h9s.api.cluster.notifications import (
    FAILURE_KEY,
    NAME,
    NAMESPACE,
    NOTIFIER,
    STATE_PREFIX,
    distinct,
    recipient_problem,
    recipients_problem,
)
from h9s.client import election, operations
from h9s.client.client import Client
from h9s.client.objects.updates import read_merge_write
from h9s.errors import InvalidError, NotFoundError
from h9s.notifier.destinations import Destination, WebhookDestination, destinations_of, id_of
from h9s.settings.schema import Field
from h9s.settings.table import Notifications


async def read_secret(client: Client) -> Secret | None:
    """Return the Secret with the setting, if there is one."""
    secret, _ = await client.look_up(Secret, NAME, NAMESPACE)
    return secret


def setting_in(secret: Secret | None) -> Notifications:
    """Return the setting, which has no destination if there is no Secret. Raises InvalidError."""
    if problem := problem_of(secret):
        cure = f"set it again with `{Notifications.command}`"
        raise InvalidError(f"the {Notifications.place} is invalid: {problem}; {cure}")
    return Notifications() if secret is None else Notifications.of(secret)


async def change(
    client: Client, edit: Callable[[Notifications], Notifications], *, dry_run: bool = False
) -> None:
    """Save what `edit` makes of the present setting, or remove the setting if no destination is left.

    Of a stored setting that is invalid, only the valid parts are kept, so that saving repairs it.
    Raises H9sError.
    """

    async def write(secret: Secret | None) -> None:
        new = edit(Notifications() if secret is None else _repaired(secret))
        if problem := recipients_problem(new.recipients):
            raise InvalidError(f"the recipients {problem}")
        written = new.as_object()
        if secret is None:
            operation = operations.create(written)
        elif new.url or new.recipients:
            written.metadata.CopyFrom(secret.metadata)
            operation = operations.update(written)
        else:
            operation = operations.delete_unchanged(secret)
        await client.commit([operation], dry_run=dry_run)

    await read_merge_write(client, partial(read_secret, client), write)


def _repaired(secret: Secret) -> Notifications:
    """Return the setting without its invalid recipients. Other invalid entries get their defaults."""
    values: dict[str, Any] = {}
    for field in Notifications.fields.values():
        value = _entry(secret, field)
        if field.attribute == "recipients":
            values[field.attribute] = tuple(url for url in value if not recipient_problem(url))
        elif not field.check(value):
            values[field.attribute] = value
    return Notifications(**values)


def _entry(secret: Secret, field: Field) -> Any:
    """Return one value of the Secret, or its default if the entry is missing or cannot be read."""
    if field.key not in secret.data:
        return field.default
    try:
        return Notifications.parse_entry(field, secret.data[field.key])
    except InvalidError:
        return field.default


def problem_of(secret: Secret | None) -> str:
    """Return why the stored setting is invalid, or "" if it is valid or there is none."""
    if secret is None:
        return ""
    try:
        setting = Notifications.from_data(secret.data)
    except InvalidError as error:
        return error.message
    for field in Notifications.fields.values():
        if problem := field.check(setting[field]):
            return f"the {field.name} {problem}"
    return ""


def with_destination(setting: Notifications, destination: Destination) -> Notifications:
    """Return the setting with one more recipient, or with another webhook."""
    if isinstance(destination, WebhookDestination):
        return replace(setting, url=destination.url)
    return replace(setting, recipients=distinct((*setting.recipients, destination.url)))


def without_destination(setting: Notifications, id_: str) -> Notifications:
    """Return the setting without the destination that has this id. Raises NotFoundError."""
    url = find(setting, id_).url
    recipients = tuple(each for each in setting.recipients if each != url)
    return replace(setting, url="" if setting.url == url else setting.url, recipients=recipients)


def find(setting: Notifications, id_: str) -> Destination:
    """Return the destination that has this id. Raises NotFoundError."""
    for each in destinations_of(setting):
        if id_of(each) == id_:
            return each
    # Somebody may have given a URL in place of the id, so the message does not repeat it.
    raise NotFoundError("no saved recipient has this id; `howbectl notify --show` lists the ids")


async def senders(client: Client, secret: Secret) -> list[str]:
    """Return the servers whose notifier runs, and has renewed its Lease since the setting was written."""
    leases = await client.list(Lease, election.NAMESPACE, label_selector=f"{COMPONENT_LABEL}={NOTIFIER}")
    return sorted(
        lease.spec.holder_identity
        for lease in leases.items
        if is_held(lease, client.clock.wall())
        and int(lease.metadata.resource_version) > int(secret.metadata.resource_version)
    )


def is_held(lease: Lease, now: float) -> bool:
    """Return whether the notifier that holds the Lease has renewed it in time."""
    return now < lease.spec.renew_time.seconds + lease.spec.lease_duration_seconds


async def failure_of(client: Client, destination: Destination) -> str:
    """Return why messages wait for this destination, or "" if none do."""
    state, _ = await client.look_up(ConfigMap, STATE_PREFIX + id_of(destination), election.NAMESPACE)
    return "" if state is None else state.data.get(FAILURE_KEY, "")
