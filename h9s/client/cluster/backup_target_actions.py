"""Adds, changes and removes backup targets, for howbectl and the web page.

Only the coordinator of backups can test a target, and it tests only what is stored. So a target and its keys
are stored first. They are taken back if the test fails, or if the caller is cancelled before it ends. The
*keys* of a target are the data of its Secret: the password of its backups, and its credentials.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, TypeAlias, cast

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec, ClusterBackup
from h9s._pb.config_pb2 import Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.backups import backups
from h9s.api.objects import from_object
from h9s.client import operations
from h9s.client.objects.following import follow
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.concurrency.tasks import abandon, shielded
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, NotFoundError, RefusedError

if TYPE_CHECKING:
    from h9s.client.client import Client

Keys: TypeAlias = Mapping[str, bytes]


class NotTakenBackError(RefusedError):
    """A target or keys that have not passed their test are still in the cluster."""


async def add_target(client: Client, name: str, spec: BackupTargetSpec, keys: Keys) -> BackupTarget:
    """Add a target, and return it once it has passed the test. Its warnings name the nodes that cannot use
    it. Raises AlreadyExistsError if the name is taken, and RefusedError if the URL is, or the test fails."""
    await _make_way(client, name, spec.url)
    # The Secret stays when only the object of a target is deleted. It may have the last copy of a password.
    old_keys = await keys_of(client, name)
    target = BackupTarget(metadata=ObjectMeta(name=name), spec=spec)

    async def take_back(stored: BackupTarget) -> None:
        secret = _secret(name, old_keys)
        restoring = operations.update(secret) if old_keys else operations.delete(secret)
        # These errors mean that somebody else has removed or replaced the target.
        with suppress(NotFoundError, ConflictError):
            await client.commit([operations.delete(stored), restoring])

    remains = f"The untested target {name} is still in the cluster with its keys, so remove it"
    tested = await _store_and_test(client, _store(client, target, keys), take_back, remains)
    if tested.status.phase != backups.READY:
        raise RefusedError(f"{tested.status.message}. The target was not added")
    return tested


async def change_target(client: Client, name: str, settings: BackupTargetSpec, keys: Keys) -> BackupTarget:
    """Replace the given settings and keys of a target, and return it once it has passed a new test. Raises
    RefusedError if the test fails. The new settings stay in any case, and the new keys only if it passes."""
    old_keys = await _settled_keys(client, name) if keys else {}
    new_keys = {**old_keys, **keys}

    async def take_back(_: BackupTarget) -> None:
        # If the keys are other ones by now, somebody else has changed or removed the target.
        if new_keys != old_keys and await keys_of(client, name) == new_keys:
            await _update(client, name, BackupTargetSpec(), old_keys)

    store = _update(client, name, settings, new_keys if keys else None)
    remains = f"Target {name} still has the new keys, so set the old ones again"
    tested = await _store_and_test(client, store, take_back, remains)
    if tested.status.phase == backups.READY:
        return tested
    # After this test of the old keys, the target's status does not show the failure of the new ones.
    await _await_test(client, await client.get(BackupTarget, name))
    outcome = [tested.status.message]
    if settings.ListFields():
        outcome.append("The settings are saved, but not the keys" if keys else "The settings are saved")
    elif keys:
        outcome.append("The target keeps its old password and keys")
    raise RefusedError(". ".join(outcome))


async def remove_target(client: Client, name: str, *, dry_run: bool = False) -> None:
    """Remove a target and its keys from the cluster. Its backups stay where they are."""
    deletions = [operations.delete(BackupTarget, name), *await _deletion_of_keys(client, name)]
    await client.commit(deletions, dry_run=dry_run)


async def keys_of(client: Client, name: str) -> dict[str, bytes]:
    """Return the keys of a target. The result is empty if it has no Secret."""
    secret, _ = await client.look_up(Secret, backups.secret_name(name), backups.NAMESPACE)
    return dict(secret.data) if secret else {}


async def count_backups(client: Client, name: str) -> int:
    """Return how many backups a target has, including those of other clusters."""
    return sum(each.spec.target_name == name for each in (await client.list(ClusterBackup)).items)


async def _deletion_of_keys(client: Client, name: str) -> list[Operation]:
    return [operations.delete(_secret(name, {}))] if await keys_of(client, name) else []


async def _settled_keys(client: Client, name: str) -> dict[str, bytes]:
    """Return the keys to go back to if new ones fail. Raises RefusedError.

    The keys of a test that is under way may be somebody's wrong ones, which are about to be taken back.
    Going back to those would lose the right ones.
    """
    target = await client.get(BackupTarget, name)
    if not target.status.phase and (await _await_test(client, target)).status.phase != backups.READY:
        raise RefusedError(f"an earlier test of {name} has just failed, so nothing was changed: try again")
    return await keys_of(client, name)


async def _make_way(client: Client, name: str, url: str) -> None:
    """Make sure that no target has this name or URL.

    A target of this name is removed if no server has ever reached it. It is left over from a program that was
    killed while it added the target.
    """

    async def read() -> dict[str, BackupTarget]:
        return {each.metadata.name: each for each in (await client.list(BackupTarget)).items}

    async def write(targets: dict[str, BackupTarget]) -> None:
        namesake = targets.get(name)
        if namesake is not None and namesake.status.server:
            raise AlreadyExistsError(f"target {name!r} already exists")
        for other_name, other in targets.items():
            if other_name != name and other.spec.url.rstrip("/") == url.rstrip("/"):
                raise RefusedError(f"target {other_name!r} already has this URL")
        if namesake is not None:
            # It may pass its test at this moment, and must then stay.
            deletion = operations.delete_unchanged(namesake)
            await client.commit([deletion, *await _deletion_of_keys(client, name)])

    await read_merge_write(client, read, write)


async def _store_and_test(
    client: Client,
    store: Awaitable[BackupTarget],
    take_back: Callable[[BackupTarget], Awaitable[None]],
    remains: str,
) -> BackupTarget:
    """Await `store`, and return the target with the result of its test. Unless that passes, `take_back` gets
    the stored target. If it fails too, the error has the sentence `remains`, which says what is left."""
    # A cancelled write might still be made, so it runs to its end in a task of its own.
    storing = asyncio.ensure_future(store)

    async def undo() -> None:
        await asyncio.wait([storing])
        if storing.cancelled() or storing.exception():
            return
        try:
            await take_back(storing.result())
        except H9sError as error:
            raise NotTakenBackError(f"the test has not passed. {remains}: {error.message}") from error

    has_passed = False
    try:
        tested = await _await_test(client, await shielded(storing))
        has_passed = tested.status.phase == backups.READY
        return tested
    finally:
        if not has_passed:
            undoing = asyncio.create_task(undo())
            abandon(undoing)
            try:
                await shielded(undoing)
            finally:
                # A caller that is cancelled only now still waits, because the old keys are nowhere else.
                await shielded(undoing)


async def _await_test(client: Client, target: BackupTarget) -> BackupTarget:
    return await follow(client, target, lambda it: bool(it.status.phase))


async def _update(client: Client, name: str, settings: BackupTargetSpec, keys: Keys | None) -> BackupTarget:
    """Merge the settings into the stored target, and store it as `_store` does."""

    async def write(current: BackupTarget) -> BackupTarget:
        wanted = copy.deepcopy(current)
        wanted.spec.MergeFrom(settings)
        return await _store(client, wanted, keys)

    return await read_merge_write(client, partial(client.get, BackupTarget, name), write)


async def _store(client: Client, target: BackupTarget, keys: Keys | None) -> BackupTarget:
    """Store the target and its keys in one transaction, and ask the coordinator to test them. If `keys` is
    None, the Secret is not written."""
    name = target.metadata.name
    # An empty phase asks for the test. A new target has one anyway.
    target.status.phase = target.status.message = ""
    writes = [operations.create(target)]
    if target.metadata.uid:
        writes = [operations.update(target), operations.update_status(target)]
    last_of_target = len(writes) - 1
    # The Secret comes last, so that an invalid name is reported as the target's.
    if keys is not None:
        old_secret, _ = await client.look_up(Secret, backups.secret_name(name), backups.NAMESPACE)
        writes.append(write_operation(_secret(name, keys), exists=old_secret is not None))
    response = await client.commit(writes)
    return cast("BackupTarget", from_object(response.objects[last_of_target]))


def _secret(name: str, keys: Keys) -> Secret:
    return Secret(metadata=ObjectMeta(name=backups.secret_name(name), namespace=backups.NAMESPACE), data=keys)
