"""The transactions that create, change and remove a sync. All coroutines raise H9sError."""

from __future__ import annotations

import copy
import posixpath
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, cast

from h9s._pb.api_pb2 import Operation
from h9s._pb.config_pb2 import Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync
from h9s.api import defaults, validation
from h9s.api.objects import from_object
from h9s.api.stacks import syncs
from h9s.client import operations
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.errors import CommandError, FieldError, RefusedError
from h9s.stacks.sync_setup import accounts, keys
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client

Keys = Mapping[str, bytes]


def default_and_validate(sync: Sync) -> list[FieldError]:
    """Set the defaults of a sync's spec, and return its errors.

    The cluster validates too, but a URL that contains a password must be refused before it is sent there.
    """
    defaults.set_defaults(sync)
    problems = validation.validate_create(Sync(metadata=ObjectMeta(name=sync.metadata.name), spec=sync.spec))
    # An invalid name or namespace also spoils the account name that is derived from it. Report only the
    # cause.
    if any(each.path in ("metadata.name", "spec.namespace") for each in problems):
        return [each for each in problems if each.path != "spec.serviceAccount"]
    return list(problems)


async def create(client: Client, sync: Sync, data: Keys, *, with_account: bool) -> Sync:
    """Create the sync with its keys and, if wanted, its account. Return it as it is stored.

    An earlier sync of that name is replaced if it has only a plan. It is left over from an attempt that was
    killed.
    """
    earlier, _ = await client.look_up(Sync, sync.metadata.name)
    if earlier is not None:
        await discard_plan(client, earlier)
    objects = [*(accounts.account_objects(sync) if with_account else ()), keys.secret_of(sync, data), sync]
    response = await client.commit([operations.create(each) for each in objects])
    return cast("Sync", from_object(response.objects[-1]))


def activate(sync: Sync) -> None:
    """Clear all three fields that keep a sync from deploying."""
    sync.spec.paused = sync.spec.plan_only = sync.spec.awaits_volumes = False


def activate_plan(planned: Sync, current: Sync) -> None:
    """Activate `current` if it is the sync whose plan the user has seen. Otherwise raise RefusedError."""
    if current.metadata.uid != planned.metadata.uid:
        raise RefusedError(f"somebody else is adding a sync {current.metadata.name} at the same time")
    activate(current)


def pause(sync: Sync) -> None:
    """Keep the sync from polling and deploying."""
    sync.spec.paused = True


def request_run(sync: Sync, *, redeploy: Sequence[str], confirm_prune: bool) -> None:
    """Put these wishes into the sync's request. Raises CommandError if it cannot carry them out."""
    name = sync.metadata.name
    if syncs.is_paused(sync) or sync.spec.plan_only:
        state = "has only a plan" if sync.spec.plan_only else "is paused"
        raise CommandError(f"sync {name} {state}: run `howbectl sync resume {name}` to let it deploy")
    if confirm_prune and not sync.spec.prune:
        raise CommandError(
            f"sync {name} does not prune: run `howbectl sync set {name} --prune` to turn pruning on"
        )
    known = [each.path for each in sync.status.folders]
    for path in map(posixpath.normpath, redeploy):
        if path not in known:
            raise CommandError(f"sync {name} has no folder {path!r}{suggestion(path, known)}")
        sync.spec.request.redeploy.append(path)
    if confirm_prune:
        sync.spec.request.confirmed_commit = sync.status.commit


async def change(
    client: Client,
    name: str,
    edit: Callable[[Sync], None],
    given: Keys | None = None,
    *,
    merge_keys: Callable[[str, Keys, Keys], Keys] = keys.merge,
    dry_run: bool = False,
) -> Sync:
    """Write the edited sync and the given keys, with a request for a new run. If an earlier request is not
    answered yet, the new one includes what it asked for.

    The result has the new spec, but still the status from before the run.
    """

    async def write(current: Sync) -> Sync:
        sync, number = copy.deepcopy(current), current.spec.request.number
        # The last request has been answered, so its options must not apply again.
        if not syncs.open_request(sync).number:
            sync.spec.ClearField("request")
        sync.spec.request.number = max(number, sync.status.answered_request) + 1
        edit(sync)
        writes = [operations.update(sync)]
        if given or sync.spec.url != current.spec.url:
            stored = await read_secret(client, sync)
            secret = stored or keys.secret_of(sync, {})
            kept = dict(secret.data)
            if syncs.remote_of(sync.spec.url).host != syncs.remote_of(current.spec.url).host:
                # The host changes, so drop the credentials of the old host. A token must not be sent to
                # another host unless the user gives it again.
                kept = {key: value for key, value in kept.items() if key in (syncs.SSH_KEY, syncs.AGE_KEY)}
            data = merge_keys(sync.spec.url, given or {}, kept)
            secret.data.clear()
            secret.data.update(data)
            writes.append(write_operation(secret, exists=stored is not None))
        response = await client.commit(writes, dry_run=dry_run)
        sync.metadata.CopyFrom(from_object(response.objects[0]).metadata)
        return sync

    return await read_merge_write(client, partial(client.get, Sync, name), write)


async def read_secret(client: Client, sync: Sync) -> Secret | None:
    """Return the Secret with the sync's keys, if it has one."""
    secret, _ = await client.look_up(Secret, syncs.own_name(sync), syncs.account_of(sync)[0])
    return secret


async def remove(client: Client, name: str, *, dry_run: bool = False) -> None:
    """Delete the sync, its Secret, and the account that was created for it unless another sync uses that."""
    sync = await client.get(Sync, name)
    await client.commit([operations.delete(sync), *await _deletions_with(client, sync)], dry_run=dry_run)


async def discard_plan(client: Client, planned: Sync) -> None:
    """Remove this very sync, if it still exists and still has only a plan."""

    async def read() -> Sync | None:
        return (await client.look_up(Sync, planned.metadata.name))[0]

    async def write(current: Sync | None) -> None:
        if current is not None and current.metadata.uid == planned.metadata.uid and current.spec.plan_only:
            # Somebody may activate it at this moment, and it must then stay.
            await client.commit(
                [operations.delete_unchanged(current), *await _deletions_with(client, current)]
            )

    await read_merge_write(client, read, write)


async def _deletions_with(client: Client, sync: Sync) -> list[Operation]:
    """Return the deletions of all that goes when the sync is deleted."""
    name = sync.metadata.name
    deletions = []
    is_account_shared = False
    for other in (await client.list(Sync)).items:
        if other.metadata.name == name or other.spec.service_account != sync.spec.service_account:
            continue
        if syncs.keys_tested_by(other) == name:
            # A test that was cut off has a copy of the keys, and must not keep the account alive.
            deletions.append(operations.delete(other))
            deletions += await _own_deletions(client, other, with_account=False)
        else:
            is_account_shared = True

    owns_account = syncs.account_of(sync)[1] == syncs.own_name(sync) and not is_account_shared
    return deletions + await _own_deletions(client, sync, with_account=owns_account)


async def _own_deletions(client: Client, sync: Sync, *, with_account: bool) -> list[Operation]:
    deletions = []
    for each in (keys.secret_of(sync, {}), *(accounts.account_objects(sync) if with_account else ())):
        found, _ = await client.look_up(type(each), each.metadata.name, each.metadata.namespace)
        # An object without this sync's label was not created for it, and stays.
        if found is not None and found.metadata.labels.get(syncs.LABEL) == sync.metadata.name:
            deletions.append(operations.delete(found))
    return deletions
