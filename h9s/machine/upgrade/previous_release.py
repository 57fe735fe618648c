"""Upgrades of a cluster in which some machines still run 0.4.0, which knows no Maintenance for that.

There, `h9s upgrade --all` itself gives an *order* to one machine after the other. The order is a ConfigMap,
and the machine answers with an Event. Meanwhile the command holds a second Lease, the *reservation*.

The order stays behind if the command is killed, and 0.4.0 follows it again after each boot. So this version
follows only an order that has no answer yet and whose reservation is held. Its servers delete an order once
the command is gone, and a machine deletes its own before it changes its version by hand.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import asdict, dataclass, fields, replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Event, EventSource, Node
from h9s._pb.meta_pb2 import ObjectMeta, ObjectReference
from h9s.api.kinds import M
from h9s.api.machines.maintenance import UPGRADE_LEVEL
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE, is_held
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.client.client import Client
from h9s.client.informer import list_and_watch
from h9s.client.retry import DEFAULT_POLICY, Backoff
from h9s.clock import now_timestamp
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import (
    AlreadyExistsError,
    ForbiddenError,
    H9sError,
    NotFoundError,
    RefusedError,
    TimeoutExpiredError,
)
from h9s.machine.maintenance.upgrade_steps import Installer
from h9s.machine.upgrade import wheels
from h9s.machine.upgrade.lease import MaintenanceLock, upgrade_lease
from h9s.machine.upgrade.process import UpgradeProcess
from h9s.programs.progress import Progress, Step

logger = logging.getLogger(__name__)

#: The reasons of the Event.
BEGUN, DONE, FAILED = "Upgrading", "Upgraded", "UpgradeFailed"
#: How long a machine may take to begin, and to finish, in seconds. pip may have much to download.
_BEGIN_SECONDS = 90.0
_FINISH_SECONDS = 1200.0
_INTERVAL_SECONDS = 1.0
_CLEAN_UP_SECONDS = 5.0
#: A command that has not renewed its reservation for this long, although the cluster answers, is gone.
_ABANDONED_SECONDS = 60.0
#: The holder of the reservation. It appears in messages: "the cluster is being upgraded".
_ALL_MACHINES = "the cluster"


def needs_orders(leader: ClusterStatusResponse, nodes: Iterable[Node]) -> bool:
    """Return whether a server or a node runs 0.4.0. Pure."""
    if leader.feature_level < UPGRADE_LEVEL:
        return True
    # A later build may still have the number 0.4.0, so a feature that came after that release decides.
    reported = [node.status for node in nodes if node.status.node_info.kubelet_version]
    return any(OPTIONAL_FEATURE not in status.declared_features for status in reported)


# -- orders and their answers


@dataclass(frozen=True)
class Order:
    """The order that `machine` install the wheel `file`, which is stored in so many `parts`, and restart with
    it. Each order has its own `id`. `parts` is a number as text, because a ConfigMap holds only text."""

    id: str
    machine: str
    file: str
    sha256: str
    parts: str

    @property
    def part_names(self) -> list[str]:
        """The names of the ConfigMaps that have the wheel."""
        return [f"{UPGRADE}-wheel-{number}" for number in range(int(self.parts))]


async def read_order(client: Client) -> Order | None:
    """Return the order that the cluster has now. One that is not complete counts as none."""
    stored, _ = await client.look_up(ConfigMap, UPGRADE, NAMESPACE)
    if stored is None:
        return None
    values = {field.name: stored.data.get(field.name, "") for field in fields(Order)}
    if not all(values.values()) or not values["parts"].isdecimal():
        logger.warning("the ConfigMap %s is not a complete order to upgrade", UPGRADE)
        return None
    return Order(**values)


async def _remove_order(client: Client, order: Order) -> None:
    for name in (UPGRADE, *order.part_names):
        # The order may never have been written, or somebody has removed this part already.
        with suppress(NotFoundError):
            await client.delete(ConfigMap, name, NAMESPACE)


async def _send_answer(client: Client, order: Order, reason: str, error: str = "") -> None:
    now = now_timestamp(client.clock)
    event = Event(
        metadata=ObjectMeta(name=f"{UPGRADE}.{order.id}", namespace=NAMESPACE),
        involved_object=ObjectReference(
            api_version="v1", kind="ConfigMap", namespace=NAMESPACE, name=UPGRADE
        ),
        reason=reason,
        message=error or f"{order.machine}: {order.file}",
        source=EventSource(component="h9s upgrade", host=order.machine),
        type="Warning" if error else "Normal",
        first_timestamp=now,
        last_timestamp=now,
        count=1,
    )
    await _put(client, event)


async def _read_answer(client: Client, order: Order) -> Event | None:
    return (await client.look_up(Event, f"{UPGRADE}.{order.id}", NAMESPACE))[0]


async def _put(client: Client, obj: M) -> None:
    """Create an object, or replace the one of its name."""
    try:
        await client.create(obj)
    except AlreadyExistsError:
        await client.update(obj)


# -- the command


@asynccontextmanager
async def reserved_for_upgrades(client: Client) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    """Keep reboots and drills from starting. Raises RefusedError if one is in progress. The block gets the
    same function as from `upgrade_lease`."""
    async with upgrade_lease(client, _ALL_MACHINES, RESERVATION) as require_lock:
        lock = await MaintenanceLock.read(client)
        if lock.maintenance and is_held(lock.lease, now=lock.now):
            raise RefusedError(lock.refusal_of_new())
        yield require_lock


async def give_orders(
    client: Client, machines: Iterable[str], file: str, content: bytes, progress: Progress
) -> None:
    """Upgrade these machines to a wheel, one after the other. Raises RefusedError at the first that fails."""
    parts = wheels.split(content)
    wheel = Order("", "", file, hashlib.sha256(content).hexdigest(), str(len(parts)))
    async with reserved_for_upgrades(client) as require_lock:
        try:
            for name, part in zip(wheel.part_names, parts, strict=True):
                metadata = ObjectMeta(name=name, namespace=NAMESPACE)
                await _put(client, ConfigMap(metadata=metadata, binary_data={wheels.CONTENT: part}))
            for machine in machines:
                order = replace(wheel, id=f"{client.rng.getrandbits(64):016x}", machine=machine)
                try:
                    await require_lock()
                    with progress.step(machine) as step:
                        await _give_order(client, order, step)
                except H9sError as error:
                    raise RefusedError(f"{machine} was not upgraded: {error.message}") from error
        finally:
            try:
                async with time_limit(_CLEAN_UP_SECONDS):
                    await _remove_order(client, wheel)
            except (H9sError, TimeoutError) as error:
                logger.info("the servers will remove the order later: %s", error)


async def _give_order(client: Client, order: Order, step: Step) -> None:
    await _put(client, ConfigMap(metadata=ObjectMeta(name=UPGRADE, namespace=NAMESPACE), data=asdict(order)))

    # These two functions return what is still awaited, or "" once it has happened.
    async def missing_begin() -> str:
        return "its upgrade to begin" if await _read_answer(client, order) is None else ""

    async def missing_end() -> str:
        answer = await _read_answer(client, order)
        return "its upgrade to finish" if answer is None or answer.reason == BEGUN else ""

    wait = partial(
        wait_until,
        what=f"the upgrade of {order.machine}",
        interval=_INTERVAL_SECONDS,
        on_missing=step.waiting_for,
        clock=client.clock,
    )
    try:
        await wait(missing_begin, timeout=_BEGIN_SECONDS)
    except TimeoutExpiredError as error:
        raise TimeoutExpiredError("the upgrade did not start: run `h9s doctor` there") from error
    await wait(missing_end, timeout=_FINISH_SECONDS)
    answer = await _read_answer(client, order)
    if answer is not None and answer.reason == FAILED:
        raise RefusedError(answer.message)
    step.result = f"runs {order.file}"


# -- the machines


class OrderWatch:
    """The part of a machine's controller that starts to follow its orders. On a server, it also deletes an
    order whose command is gone."""

    def __init__(
        self, client: Client, *, machine: str, is_server: bool, process: UpgradeProcess, run: Path
    ) -> None:
        """Prepare the watch. `run` is the machine's folder in /run."""
        self._client, self._machine, self._is_server, self._process = client, machine, is_server, process
        self._note = run / "upgrade-order"
        self._backoff = Backoff(DEFAULT_POLICY, client.rng)
        self._revision = 0

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        await list_and_watch(
            self._read, self._watch, client=self._client, backoff=self._backoff, name="orders to upgrade"
        )

    async def _read(self) -> None:
        # The watch needs a revision to start from. It comes from the cluster's status, because nodes may not
        # list ConfigMaps, and the order may not exist.
        self._revision = (await self._client.cluster_status()).revision
        await self._attend()

    async def _watch(self) -> NoReturn:
        changes = self._client.watch(
            ConfigMap, NAMESPACE, name=UPGRADE, after_revision=self._revision, rare_bookmarks=True
        )
        async with aclosing(changes):
            async for batch in changes:
                if batch.events:
                    await self._attend()
                self._revision = batch.revision
                self._backoff.reset()
        raise AssertionError("a watch ends only with an error")

    async def _attend(self) -> None:
        """Look after the orders for as long as the cluster has one."""
        client = self._client
        # The time is counted in passes, so that neither a wrong clock nor an outage of the API counts.
        last_renewal, silent_seconds = "", 0.0
        while (order := await read_order(client)) is not None:
            lock = await MaintenanceLock.read(client)
            if lock.reservation.metadata.resource_version != last_renewal:
                last_renewal, silent_seconds = lock.reservation.metadata.resource_version, 0.0
            try:
                if self._is_server and silent_seconds >= _ABANDONED_SECONDS:
                    logger.warning("removing the order to upgrade %s, whose command is gone", order.machine)
                    await _remove_order(client, order)
                elif order.machine == self._machine and is_held(lock.reservation, now=lock.now):
                    await self._begin(order)
            except (H9sError, OSError) as error:
                logger.warning("cannot act on the order to upgrade %s yet: %s", order.machine, error)
            await asyncio.sleep(_INTERVAL_SECONDS)
            silent_seconds += _INTERVAL_SECONDS

    async def _begin(self, order: Order) -> None:
        """Start to follow an order, unless it has an answer. The machine answers first, so it never follows
        an order twice."""
        if await _read_answer(self._client, order) is not None or self._process.is_running():
            return
        logger.info("this machine was told to upgrade to %s", order.file)
        await _send_answer(self._client, order, BEGUN)
        try:
            # The order may be a rollback to 0.4.0, which would follow it once more without this note.
            self._note.write_text(order.id, encoding="utf-8")
            self._process.start("follow-upgrade-order")
        except OSError as error:
            await _send_answer(self._client, order, FAILED, str(error))


async def follow_order(client: Client, installer: Installer) -> None:
    """Upgrade this machine as its order says, and report the result."""
    order = await read_order(client)
    if order is None or order.machine != installer.machine:
        return
    try:
        content = await wheels.join_parts(client, order.part_names, file=order.file, sha256=order.sha256)
        name = await installer.install_wheel(order.file, content)
        async with upgrade_lease(client, installer.machine) as require_lock:
            await installer.take_turn(client, name, require_lock)
    except (H9sError, OSError) as error:
        await _send_answer(client, order, FAILED, str(error) or type(error).__name__)
    else:
        await _send_answer(client, order, DONE)


async def withdraw_order(client: Client, machine: str) -> bool:
    """Delete an order that names this machine, which 0.4.0 would follow after a rollback. Return False if the
    cluster does not answer. Raises RefusedError on a worker, which may not delete it."""
    try:
        async with time_limit(_CLEAN_UP_SECONDS):
            order = await read_order(client)
            if order is not None and order.machine == machine:
                await _remove_order(client, order)
    except ForbiddenError as error:
        raise RefusedError(
            f"an order of `h9s upgrade --all` still names {machine}, and would upgrade it again: end that "
            "command if it still runs, and try again in a minute"
        ) from error
    except (H9sError, TimeoutError) as error:
        logger.info("cannot look for an order to upgrade: %s", error)
        return False
    return True
