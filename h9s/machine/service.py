"""Sets up this machine as a server or a worker, and runs its components.

The first start founds or joins a cluster; later ones find what is there, and change nothing.
"""

from __future__ import annotations

import asyncio
import fcntl
import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from h9s._pb import machine_pb2
from h9s.clock import SystemClock, system_random
from h9s.errors import UsageError
from h9s.machine import clones, systemd
from h9s.machine.backups.from_target import TargetBackup
from h9s.machine.backups.restore import require_new, restore
from h9s.machine.checks.finding import refuse
from h9s.machine.checks.preflight import preflight
from h9s.machine.configuration_file import save_options
from h9s.machine.gateway_files import GatewayFiles
from h9s.machine.identity import SERVER, WORKER, MachineIdentity, Role
from h9s.machine.installation import update_launchers
from h9s.machine.joining.addresses import find_address
from h9s.machine.joining.server import set_up_server
from h9s.machine.joining.server_update import configured_address, update_server
from h9s.machine.joining.tokens import JoinTokens, read_token, read_tokens
from h9s.machine.joining.worker import join_as_worker, point_at_servers
from h9s.machine.launchers import own_version
from h9s.machine.own_address import settle_address
from h9s.machine.supervisor.interim_heartbeats import start_interim_heartbeats
from h9s.machine.supervisor.orphans import end_orphans
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.supervisor.supervisor import Ending, Supervisor, stop_with
from h9s.machine.supervisor.watchdog import Watchdog, take_watchdog
from h9s.machine.takeover.local_cluster import LocalClusterTakeover
from h9s.machine.takeover.machine import stop_old_processes
from h9s.machine.takeover.takeover import Takeover
from h9s.machine_parts.forking import fork, preload
from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.machine_parts.settings import MachineSettings, load_settings
from h9s.network.local_address import is_local
from h9s.programs.daemon import configure_logging
from h9s.programs.hangs.records import HangRecords

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class StartRequest:
    """The arguments with which `h9s server` or `h9s agent` was called. `options` are those that are saved as
    settings."""

    role: Role
    options: machine_pb2.MachineConfiguration
    settings: MachineSettings
    layout: Layout
    #: A new cluster gets the state and keys of this backup.
    backup: Path | TargetBackup | None = None
    #: What a new machine takes over.
    takeover: Takeover | None = None
    #: Whether the user's kubeconfig gets a context. None keeps the earlier choice.
    kubeconfig: bool | None = None

    def load_identity(self) -> MachineIdentity | None:
        """Return what this machine is; None if it is new. Raises H9sError if it is something else."""
        if self.backup is not None:
            require_new(self.layout)
        identity = MachineIdentity.load(self.layout.identity)
        if identity is not None and identity.role != self.role:
            raise UsageError(
                f"this machine is already a {identity.role} of cluster {identity.cluster_id}; `h9s "
                "uninstall` resets it, and deletes its volumes"
            )
        return identity

    def current_settings(self) -> MachineSettings:
        """Read the settings again, with the cluster's defaults that `set_up` has added to the file."""
        return load_settings(self.layout.configuration, self.options)

    def save_options(self) -> bool:
        """Write the options into the configuration file, so that later starts need none. Return whether that
        has changed it."""
        return save_options(self.layout.configuration, self.options)

    def redirect(self) -> bool:
        """Apply a changed --join, --address or --vip on a machine that is already in a cluster. Return
        whether that needs a restart. Call this before the options are saved, because it compares them with
        the file. Raises UsageError."""
        settings, options, layout = self.settings, self.options, self.layout
        if not (options.join or options.address or options.vip):
            return False
        before = load_settings(layout.configuration)
        if settings.address != before.address and not is_local(settings.address):
            raise UsageError(f"--address: this machine does not have the address {settings.address}")
        needs_restart = settings.address != before.address
        if options.join and self.role == SERVER and load_supervisor(layout.supervisor_state):
            # A running server needs no restart for this: it reads `join` again whenever it has no leader.
            save_options(layout.configuration, machine_pb2.MachineConfiguration(join=options.join))
        else:
            needs_restart |= settings.join != before.join
        if options.join and self.role == WORKER and layout.client_config(HOWBELET).exists():
            needs_restart |= point_at_servers(layout, settings, before=before)
        # Replacing a virtual address needs a restart too, but setting the first one is an ordinary change.
        return needs_restart or before.vip not in ("", settings.vip)

    def add_context(self, *, is_new: bool) -> str:
        """Add a server's context to the user's kubeconfig. Return a sentence about that, or "". On a worker,
        do nothing."""
        if self.role != SERVER:
            return ""
        taken_over = (
            self.takeover.local.state_dir if isinstance(self.takeover, LocalClusterTakeover) else None
        )
        files = GatewayFiles(self.settings, self.layout)
        return files.add_context(self.kubeconfig, is_new=is_new, taken_over=taken_over)

    def prepare(self) -> JoinTokens:
        """Check this new machine, and return the tokens that it needs. Asks for one on a terminal.

        Raises RefusedError with all that prevents it from becoming a server or a worker.
        """
        settings, role, takeover = self.settings, self.role, self.takeover
        if role == WORKER and not settings.join and takeover is None:
            raise UsageError("a worker must join a cluster: specify one of its servers with --join ADDRESS")
        self.layout.name_refusal.unlink(missing_ok=True)
        replaced = takeover.replaced if takeover is not None else ()
        address = find_address(settings)
        refuse(
            preflight(settings, role=role, address=address, layout=self.layout, replaced=replaced), role=role
        )
        if takeover is not None:
            return takeover.read_tokens(read_tokens(settings))
        if role == SERVER:
            return read_tokens(settings, restores=isinstance(self.backup, Path))
        return JoinTokens(server="", worker=read_token(settings.token_file, prompt="Join token"))

    async def set_up(self, tokens: JoinTokens) -> MachineIdentity:
        """Found, restore, join or take over a cluster. This waits for a server that does not answer yet."""
        settings, layout = self.settings, self.layout
        clock = SystemClock()
        rng = system_random()
        if self.takeover is not None:
            return await self.takeover.set_up(settings, layout, tokens, clock=clock, rng=rng)
        if isinstance(self.backup, TargetBackup):
            return await self.backup.restore(
                settings=settings, layout=layout, tokens=tokens, clock=clock, rng=rng
            )
        if self.backup is not None:
            restoring = partial(restore, self.backup, settings=settings, layout=layout, tokens=tokens)
            return await asyncio.to_thread(restoring, clock=clock, rng=rng)
        if self.role == SERVER:
            return await set_up_server(settings, layout, tokens, clock=clock, rng=rng)
        return await join_as_worker(settings, layout, tokens.worker, clock=clock, rng=rng)


def run(request: StartRequest, *, on_set_up: Callable[[MachineIdentity], None]) -> None:
    """Set up this machine if it is new, and run its components until a signal comes."""
    settings, layout = request.settings, request.layout
    configure_logging("h9s", level=settings.log_level)
    os.environ["H9S_LOG_LEVEL"] = settings.log_level
    # The components start other programs while gRPC's threads run, where gRPC's own fork handling cannot
    # work.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    watchdog = take_watchdog(os.environ, pid=os.getpid()) if systemd.is_installed() else None
    end_orphans(layout.supervisor_state)
    with _exclusive(layout):
        identity = request.load_identity()
        is_new = identity is None
        if identity is None:
            tokens = request.prepare()
            _in_child(lambda: on_set_up(asyncio.run(request.set_up(tokens))))
            identity = MachineIdentity.load(layout.identity)
            assert identity is not None
            settings = request.current_settings()
        else:
            request.redirect()
        request.save_options()
        if "node_name" in settings.given and settings.node_name != identity.node_name:
            logger.warning("nodeName is ignored: this machine has joined as %s", identity.node_name)
        settings = replace(settings, node_name=identity.node_name)
        supervisor = _new_supervisor(settings, layout, identity, watchdog)
        if note := request.add_context(is_new=is_new):
            logger.info("%s", note)
        # After `--adopt`, the processes that were started by hand have run until now.
        stop_old_processes(layout)
        try:
            systemd.update()
        except (OSError, UsageError) as error:
            logger.warning("the units of systemd stay as an earlier version wrote them: %s", error)
        try:
            # If an earlier version installed this one, it may have written no launchers, or older ones.
            if installed := own_version():
                update_launchers(installed)
        except (OSError, UsageError) as error:
            logger.warning("h9s will not notice if the system replaces its Python: %s", error)
        # After a change of address, restart the components from this same process. That is faster than a new
        # one, and the cluster soon replaces the pods of a machine that it cannot reach.
        while (ending := supervisor.run()) is Ending.OUTDATED:
            supervisor = _new_supervisor(settings, layout, identity, watchdog)
    if ending is Ending.RELOAD:
        # Keep these signals blocked across the exec. Until the next supervisor handles them, they would end
        # this process.
        signal.pthread_sigmask(signal.SIG_SETMASK, {signal.SIGHUP, signal.SIGUSR1})
        os.execv(sys.argv[0], sys.argv)


def _new_supervisor(
    settings: MachineSettings, layout: Layout, identity: MachineIdentity, watchdog: Watchdog | None
) -> Supervisor:
    """Adapt the machine's files to its present address. Return a supervisor that runs until that changes."""
    clock = SystemClock()
    is_server = identity.role == SERVER
    runs_pods = settings.worker or not is_server
    supervise = partial(
        Supervisor,
        state_file=layout.supervisor_state,
        hangs=HangRecords(layout.hangs),
        clock=clock,
        watchdog=watchdog,
    )
    if refused := clones.refusal(layout, identity):
        logger.error("%s", refused)
        if runs_pods:
            clones.remove_pods(identity.node_name, layout)
        # A clone's supervisor runs no components, and only waits for a signal.
        return supervise(())
    own = settle_address(settings, layout, clock=clock, known=configured_address(layout) if is_server else "")
    if is_server:
        update_server(settings, layout, own.ip, clock=clock)
    wanted = inventory_of(
        MachineSpec.alone(settings, layout, own.ip, is_server=is_server)
    ).components.values()
    preload(wanted)
    # If the cluster refuses this machine's name, the supervisor restarts, and then takes the branch for
    # clones above.
    reload = partial(os.kill, os.getpid(), signal.SIGHUP)
    clones.claim_name(identity.node_name, own.ip, layout, on_refusal=reload)

    def notice_move() -> bool:
        """Return whether the machine's address has changed. If so, and if it runs pods, also start a process
        that keeps its node Ready during the restart."""
        has_moved = not settings.address and bool(own.find_successor(vip=settings.vip))
        if has_moved and runs_pods:
            start_interim_heartbeats(identity.node_name, own.ip, layout)
        return has_moved

    return supervise(wanted, is_outdated=notice_move)


def _in_child(work: Callable[[], object]) -> None:
    """Run something in a process of its own, because the supervisor must not use gRPC before it forks. Exit
    with its exit code if it fails."""
    parent = os.getpid()

    def child() -> None:
        # systemd signals only the supervisor, so the child has to end with its parent.
        stop_with(parent)
        work()

    pid = fork(child, failure="this machine could not be set up")
    if code := os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]):
        # A negative code is a signal, which shells report as 128 plus its number.
        sys.exit(code if code > 0 else 128 - code)


@contextmanager
def _exclusive(layout: Layout) -> Iterator[None]:
    """Let only one supervisor run on this machine. Raises UsageError."""
    _make(layout.run)
    with layout.lock.open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError("h9s is already running on this machine: see `h9s status`") from None
        yield


def _make(folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    except OSError as error:
        raise UsageError(f"cannot create {folder}: {error.strerror}; h9s needs root for this") from error
