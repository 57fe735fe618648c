"""Upgrades this machine, or returns it to the version before.

1. `install` puts the new version beside the running one.
2. `switch` takes the upgrade Lease, checks that the cluster can do without this machine, and asks the new
version whether it can read the machine's files. Then it restarts h9s with that version, and waits until the
machine is back.
3. `remove_old` deletes all versions but the running one and the one before.

When the cluster upgrades all machines, `install_wheel` and `take_turn` do the same. The Maintenance then
holds the Lease.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TypeVar

from h9s._pb import cluster_pb2, core_pb2
from h9s.client.client import Client
from h9s.clock import Clock, SystemClock
from h9s.errors import H9sError, RefusedError, TimeoutExpiredError, UnavailableError, UsageError
from h9s.machine import environment, systemd
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine.pace import await_on_this_machine
from h9s.machine.server_calls import client_configs, find_leader, load_client_config, open_client
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.upgrade import compatibility
from h9s.machine.upgrade.installed import InstalledVersions
from h9s.machine.upgrade.lease import upgrade_lease
from h9s.machine.upgrade.majority import check_majority
from h9s.machine.upgrade.readiness import (
    broken_component,
    missing_components,
    missing_node,
    missing_replica,
)
from h9s.machine_parts.inventory import PROGRAMS
from h9s.machine_parts.layout import BACKUPS, NOTIFIER, Layout
from h9s.machine_parts.probes import fetch
from h9s.machine_parts.settings import MachineSettings, load_settings
from h9s.programs.progress import Progress, Step
from h9s.syntax.addresses import format_address

T = TypeVar("T")

#: How long a machine of normal speed may take to be ready after its restart.
_READY_SECONDS = 120.0
#: How long a component may take to answer.
_ANSWER_SECONDS = 20.0


def load_upgrade() -> MachineUpgrade:
    """Return the upgrade of this machine. Raises UsageError if it belongs to no cluster."""
    layout = Layout()
    if os.geteuid() != 0:
        raise UsageError("only root can upgrade this machine: run this command as root")
    identity = MachineIdentity.load(layout.identity)
    if identity is None:
        raise UsageError(
            "this machine is not a server or a worker: `scripts/install` installs another version"
        )
    settings = load_settings(layout.configuration)
    # pip may need the service's proxy, unless this shell names another.
    environment.load(layout.environment, changes=environment.inherited())
    installation = Installation()
    return MachineUpgrade(
        identity, settings, layout, installation=installation, progress=Progress(), clock=SystemClock()
    )


class MachineUpgrade:
    """The steps of an upgrade on this machine. Each may be repeated after an interruption."""

    def __init__(
        self,
        identity: MachineIdentity,
        settings: MachineSettings,
        layout: Layout,
        *,
        installation: Installation,
        progress: Progress,
        clock: Clock,
    ) -> None:
        self._identity = identity
        self._settings = settings
        self._layout = layout
        self._installation = installation
        self._versions = InstalledVersions(layout, installation=installation)
        self._progress = progress
        self._clock = clock
        # All calls share one event loop, because gRPC prints errors if a call ends after its loop was closed.
        self._runner = asyncio.Runner()

    @property
    def machine(self) -> str:
        """This machine's name in the cluster."""
        return self._identity.node_name

    def ask(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run `work` with a client of the cluster, and return its result."""

        async def run() -> T:
            async with self._client() as client:
                return await work(client)

        return self._runner.run(run())

    def close(self) -> None:
        """Let work that a signal has interrupted clean up, and close the event loop."""
        self._runner.close()

    def install(self, source: str, *, find_links: Sequence[str] = ()) -> str:
        """Install a version beside the running one; return its name. `source` is as for
        `Installation.install`, or an installed version.

        Raises RefusedError, before anything is installed, if the cluster could not do without this machine.
        """
        # This raises RefusedError if h9s was not installed by scripts/install.
        self._versions.running()
        self.ask(self._check_cluster)
        if source in self._installation.versions:
            return self._installation.usable(source, find_links=find_links)
        with self._progress.step("installation") as step:
            step.result = name = self._installation.install(source, find_links=find_links)
        return name

    async def install_wheel(self, file: str, content: bytes) -> str:
        """Install a wheel that came from the cluster beside the running version; return its name."""
        # This raises RefusedError if h9s was not installed by scripts/install.
        self._versions.running()
        with TemporaryDirectory() as folder:
            wheel = Path(folder, Path(file).name)
            await asyncio.to_thread(wheel.write_bytes, content)
            return await asyncio.to_thread(self._installation.install, str(wheel))

    def installed(self) -> str:
        """Return the version that was installed last. Raises RefusedError if that was not by
        scripts/install."""
        return self._installation.current or self._versions.running()

    def previous(self, *, find_links: Sequence[str] = ()) -> str:
        """Return the version to go back to. Raises UsageError, RefusedError."""
        # This raises RefusedError if h9s was not installed by scripts/install.
        self._versions.running()
        return self._installation.usable(self._versions.previous(), find_links=find_links)

    def wheel(self, name: str) -> Path:
        """Return the wheel of an installed version."""
        return self._versions.wheel(name)

    def require_server(self) -> None:
        """Raise UsageError if this machine may not upgrade the others."""
        if self._identity.role != SERVER:
            raise UsageError(
                "a worker is not allowed to upgrade other machines: run this command on a server"
            )

    def switch(self, name: str) -> None:
        """Restart this machine's parts with an installed version, and wait until they are ready.

        Raises RefusedError if that is not possible now, UnavailableError if the version does not get ready;
        the message says how to return.
        """
        self.ask(partial(self._switch, name=name))

    async def take_turn(self, client: Client, name: str, require_lock: Callable[[], Awaitable[None]]) -> None:
        """Do what `switch` and `remove_old` do, for a caller that holds the Lease. `require_lock` raises
        H9sError if it no longer does."""
        await self._switch_with_lock(client, name, require_lock)
        # The only server needs no Lease for `--back`, so it may be the version before that has become ready.
        if (running := self._versions.running()) != name:
            raise RefusedError(f"it was switched to {running} while it restarted with {name}")
        await asyncio.to_thread(self.remove_old)

    def remove_old(self) -> None:
        """Remove all versions but the running one and the one before."""
        for old in self._versions.remove_old():
            self._progress.show("removed", old, done=True)

    async def _check_cluster(self, client: Client) -> None:
        if not await self._is_only_server_down(client):
            await self._require_dispensable(client)

    async def _is_only_server_down(self, client: Client) -> bool:
        """Return whether this is the cluster's only server and does not work, perhaps since its last upgrade:
        then nobody can be asked, and nothing is lost by a restart."""
        vip = self._settings.vip
        virtual = format_address(vip, self._settings.ports.api) if vip else ""
        servers = [server for server in client.config.servers if server != virtual]
        if self._identity.role != SERVER or len(servers) > 1:
            return False
        return await find_leader(client, servers) is None

    async def _switch(self, client: Client, name: str) -> None:
        if await self._is_only_server_down(client):
            level = await asyncio.to_thread(compatibility.stored_feature_level, self._layout)
            await self._require_compatible(name, feature_level=level)
            await self._replace(client, name)
            return
        async with upgrade_lease(client, self._identity.node_name) as require_lock:
            await self._switch_with_lock(client, name, require_lock)

    async def _switch_with_lock(
        self, client: Client, name: str, require_lock: Callable[[], Awaitable[None]]
    ) -> None:
        leader = await self._require_dispensable(client)
        await self._require_compatible(name, feature_level=leader.feature_level)
        # The checks may have taken long, and whoever has the lock now may be taking another machine down.
        await require_lock()
        await self._replace(client, name)

    async def _require_compatible(self, name: str, *, feature_level: int) -> None:
        """Raise RefusedError unless an installed version can take over. `feature_level` is the cluster's."""
        await asyncio.to_thread(compatibility.ask, self._versions.program(name), feature_level=feature_level)

    async def _replace(self, client: Client, name: str) -> None:
        """Restart with an installed version."""
        before = self._versions.running()
        self._versions.switch(name)
        if before == name and load_supervisor(self._layout.supervisor_state) is not None:
            self._progress.show("restart", f"not needed: {name} is already running", done=True)
            return
        # The notifier's role differs between versions. Each version writes the notifier's client
        # configuration at its start if that is missing, so removing the file gives it the right role.
        self._layout.client_config(NOTIFIER).unlink(missing_ok=True)
        with self._progress.step("restart") as step:
            try:
                await self._restart(client, step)
            except (TimeoutExpiredError, UnavailableError) as error:
                # The new version's own program may not work.
                back = f"; `{self._versions.program(before)} upgrade --back` rolls back to {before}"
                raise UnavailableError(
                    f"{error.message}\nrun `h9s doctor` for details{back if before != name else ''}"
                ) from error
            step.result = f"{name} runs"

    async def _require_dispensable(self, client: Client) -> cluster_pb2.ClusterStatusResponse:
        """Return the leader's status. Raises RefusedError if the cluster is not healthy enough."""
        # A worker has no vote, so its restart is never a problem.
        replica_id = self._identity.replica_id if self._identity.role == SERVER else ""
        leader, finding = await check_majority(client, replica_id)
        if leader is None:
            raise RefusedError("no server reports that it is the leader: `h9s doctor` shows why")
        if finding:
            raise RefusedError(f"{finding}: `howbectl cluster status` shows all servers")
        return leader

    async def _restart(self, client: Client, step: Step) -> None:
        """Let the supervisor start the installed version in its own process, and wait until all is back."""
        state = load_supervisor(self._layout.supervisor_state)
        started = 0.0
        # Whether systemd runs the supervisor. If no supervisor runs (`state` is None), systemd starts one
        # below.
        is_service = state is None or systemd.service_state() == "active"
        if state is not None:
            started = state.started_at
            # SIGHUP restarts the supervisor. It stops the apiserver last, which hands its leadership over.
            os.kill(state.pid, signal.SIGHUP)
        elif systemd.is_installed():
            # systemd gives up a service that ends too often.
            await asyncio.to_thread(systemd.systemctl, "reset-failed", systemd.SERVICE)
            await asyncio.to_thread(systemd.systemctl, "restart", systemd.SERVICE)
        else:
            raise UsageError("h9s is not running: start it as before, and it will be the new version")

        async def missing() -> str:
            try:
                return await self._missing(client, started)
            except H9sError as error:
                return error.message

        def refuse_broken() -> None:
            state = load_supervisor(self._layout.supervisor_state)
            if finding := broken_component(state, started_after=started):
                raise UnavailableError(finding)
            if state is None and is_service and systemd.service_state() == "failed":
                raise UnavailableError("h9s exits as soon as it starts: `journalctl -u h9s` shows why")

        await await_on_this_machine(
            missing,
            watch=refuse_broken,
            what=f"the restart of {self._identity.node_name}",
            seconds=_READY_SECONDS,
            on_missing=step.waiting_for,
            clock=self._clock,
        )

    async def _missing(self, client: Client, started_after: float) -> str:
        """Return what this machine lacks to take part in its cluster again, or ""."""
        machine = self._identity.node_name
        state = load_supervisor(self._layout.supervisor_state)
        if missing := missing_components(state, started_after=started_after):
            return missing
        assert state is not None
        # The version that runs now may have components whose ports this one does not know. The
        # notifier and the backups are not asked, because they keep running if another program has their
        # ports.
        asked = PROGRAMS.keys() - {NOTIFIER, BACKUPS}
        for component in (each for each in state.components if each.name in asked):
            port = self._settings.ports.metrics(component.name)
            try:
                await fetch(self._settings.metrics_host, port, "/readyz", timeout=_ANSWER_SECONDS)
            except (OSError, TimeoutError, ValueError):
                return f"{component.name} to be ready"
        if self._identity.role == SERVER:
            leader = await find_leader(client, client.config.servers)
            if leader is None:
                return "a leader"
            if missing := missing_replica(leader, self._identity.replica_id):
                return missing
            if not self._settings.worker:
                return ""
        return missing_node(await client.get(core_pb2.Node, machine), version=state.version)

    def _client(self) -> Client:
        """Return a client with the most rights that this machine has."""
        config = load_client_config(client_configs(self._layout))
        assert config is not None, "every machine of a cluster has one"
        return open_client(config, clock=self._clock, name="upgrade", upgrades=True)
