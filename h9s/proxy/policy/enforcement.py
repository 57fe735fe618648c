"""Enforces NetworkPolicies with nftables rules for the pods of this machine.

The rules have their own table, which stays when the process ends. A new process replaces it only once it
knows all objects, from its checkpoint or from the apiservers. In userspace mode policies are not enforced,
and each of them gets an event that says so.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing, suppress
from typing import Any, NoReturn, Protocol

from h9s._pb import core_pb2, network_pb2, networking_pb2
from h9s.api.kinds import ApiObject
from h9s.client import Client
from h9s.client.caches.shared_informers import CheckpointFile, SharedInformers
from h9s.client.events import EventRecorder
from h9s.clock import Clock
from h9s.network.managed_table import ManagedTable
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.table_replacement import removal
from h9s.proxy import metrics
from h9s.proxy.policy.pods import reduce_pod
from h9s.proxy.policy.state import PolicyState
from h9s.proxy.state import machine_of

logger = logging.getLogger(__name__)

#: The kinds that are watched.
_CLASSES = (networking_pb2.NetworkPolicy, core_pb2.Namespace, core_pb2.Node, core_pb2.Pod)
ENFORCING_MODE = "nftables"
_RETRY_SECONDS = 1.0


def policy_table_name(cluster: str) -> str:
    """Return the name of a cluster's nftables table for policies. `cluster` is the label that marks the
    cluster's containers and rules on this machine."""
    return f"h9s-policies-{cluster[:8]}"


def remove_table(table: str) -> None:
    """Remove the table: policies are no longer enforced. Raises NftablesError."""
    with closing(Nftables()) as nftables:
        nftables.run(removal(table))


class Table(Protocol):
    """The part of ManagedTable that is used here."""

    async def change(self, take: Callable[[], str]) -> None:
        pass

    async def run(self) -> NoReturn:
        pass

    async def close(self) -> None:
        pass


class PolicyEnforcement:
    """The task that watches NetworkPolicies and pods, and keeps this machine's table up to date."""

    def __init__(
        self,
        client: Client,
        *,
        nodes: Iterable[str],
        table: str,
        checkpoint: CheckpointFile | None,
        clock: Clock,
        open_table: Callable[[str, Callable[[], str]], Table] = ManagedTable,
    ) -> None:
        """Prepare the enforcement for the `nodes` on this machine.

        `open_table` is called with the name `table`, and a function that returns the table's whole ruleset.
        """
        self._client = client
        self._nodes = frozenset(nodes)
        self._table = table
        self._clock = clock
        self._open_table = open_table
        self._state = PolicyState(self._nodes)
        self._checkpoint = checkpoint
        #: The informers run even if policies are not enforced, because the DNS needs them too.
        self.informers = SharedInformers(client, _CLASSES, checkpoint=checkpoint, reduce=_reduce)
        self._recorder = EventRecorder(client, "howbe-proxy", host=",".join(sorted(self._nodes)))
        self._has_changes = asyncio.Event()
        #: Set when all objects are known, from the checkpoint or from the apiservers.
        self.ready = asyncio.Event()

    async def run(self, mode: Awaitable[str]) -> NoReturn:
        """Run until cancelled.

        `mode` is how this proxy forwards Services. Raises errors that a retry would not fix.
        """
        work = self._enforce if await mode == ENFORCING_MODE else self._report_unenforced
        self.informers.of(networking_pb2.NetworkPolicy).add_handler(self._on_policy)
        self.informers.of(core_pb2.Namespace).add_handler(self._on_namespace)
        self.informers.of(core_pb2.Pod).add_handler(self._on_pod)
        self.informers.of(core_pb2.Node).add_handler(self._on_node)
        if self._checkpoint is not None and (stored := await asyncio.to_thread(self._checkpoint.load)):
            self.informers.restore(stored)
            self.ready.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.informers.run(), name="policy-informers")
            group.create_task(self._await_sync(), name="first-policy-sync")
            group.create_task(work(), name="policies")
        raise AssertionError("these tasks do not end")

    # -- watching

    def _on_policy(self, old: Any, new: Any) -> None:
        self._state.policy_changed(old, new)
        self._changed()

    def _on_namespace(self, old: Any, new: Any) -> None:
        self._state.namespace_changed(old, new)
        self._changed()

    def _on_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        # Most changes of a pod's status do not matter here.
        if self._state.pod_changed(old, new):
            self._changed()

    def _on_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        if not any(node is not None and node.metadata.name in self._nodes for node in (old, new)):
            return
        known = self.informers.of(core_pb2.Node)
        own = [node for name in self._nodes if (node := known.get("", name)) is not None]
        # Only the pod ranges of this machine are needed, which do not depend on the ClusterNetwork.
        machine = machine_of(self._nodes, own, network_pb2.ClusterNetworkSpec())
        self._state.ranges_changed(machine.own_pod_ranges)
        self._changed()

    def _changed(self) -> None:
        self._has_changes.set()
        self.informers.save_soon()

    async def _await_sync(self) -> None:
        await self.informers.synced.wait()
        self.ready.set()

    # -- enforcing

    async def _enforce(self) -> NoReturn:
        await self.ready.wait()
        table = await self._open()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(table.run(), name="policy-table")
                group.create_task(self._apply_changes(table), name="policy-changes")
        finally:
            await table.close()
        raise AssertionError("these tasks do not end")

    async def _open(self) -> Table:
        while True:
            try:
                return self._open_table(self._table, lambda: self._state.table.full_ruleset(self._table))
            except (NftablesError, OSError) as error:
                logger.error("policies are not enforced: %s", error)
                await asyncio.sleep(_RETRY_SECONDS)

    async def _apply_changes(self, table: Table) -> NoReturn:
        while True:
            self._has_changes.clear()
            started = self._clock.monotonic()
            try:
                await table.change(lambda: self._state.take_changes(self._table))
            except NftablesError as error:
                metrics.POLICY_SYNC_FAILURES.inc()
                logger.error("cannot update policies yet: %s", error.message)
                await asyncio.sleep(_RETRY_SECONDS)
                continue
            metrics.POLICY_SYNC_SECONDS.observe(self._clock.monotonic() - started)
            metrics.POLICIES.set(len(self._state.selected_policies()))
            await self._has_changes.wait()

    # -- not enforcing

    async def _report_unenforced(self) -> NoReturn:
        if os.geteuid() == 0:
            # An earlier run in the other mode may have left rules, which are outdated now.
            with suppress(NftablesError):
                await asyncio.to_thread(remove_table, self._table)
        self.informers.of(networking_pb2.NetworkPolicy).add_handler(self._report_policy)
        await self._recorder.run()

    def _report_policy(
        self, old: networking_pb2.NetworkPolicy | None, new: networking_pb2.NetworkPolicy | None
    ) -> None:
        if old is not None or new is None:
            return
        nodes = ", ".join(sorted(self._nodes))
        logger.warning(
            "NetworkPolicy %s/%s is not enforced: howbe-proxy runs in userspace mode",
            *(new.metadata.namespace, new.metadata.name),
        )
        self._recorder.record(
            new,
            "Warning",
            "NotEnforced",
            f"pods on {nodes} are not protected: howbe-proxy works in userspace there, and only the kernel "
            "(--mode nftables) enforces policies",
        )


def _reduce(obj: ApiObject) -> ApiObject:
    """Return what the informers keep of an object: of a pod, only the fields that policies need."""
    return reduce_pod(obj) if isinstance(obj, core_pb2.Pod) else obj
