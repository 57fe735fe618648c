"""Starts, stops and kills the processes of a local cluster. Does not use the API of h9s."""

from __future__ import annotations

import fcntl
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TextIO

from h9s.apiserver.data.data_dir import initialize
from h9s.client.cluster.control_plane import members_file
from h9s.concurrency.waiting import becomes_true
from h9s.errors import UsageError
from h9s.kubelet.kernel.linux_mounts import unmount_nfs
from h9s.local_cluster.layout import HOST, REPLICA_IDS, Layout, node_names
from h9s.local_cluster.machines import components
from h9s.local_cluster.settings import Settings, load_settings
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import CONTROLLER_MANAGER, INGRESS, PROXY, SCHEDULER
from h9s.programs.hangs.signals import HANG_SIGNAL, RESUME_SIGNAL, handles, require_hang_signal
from h9s.programs.processes import (
    ProcessRecord,
    record_of,
    running_process,
    save_record,
    start_detached,
    tail,
)
from h9s.programs.runner import ProcessError, run_to_end

_STOP_GRACE_SECONDS = 10.0
#: How long to wait for the cluster's lock. That outlasts a command that only kills or starts one replica.
_LOCK_SECONDS = 0.5


class LocalCluster:
    """The processes of the cluster in one state directory, whichever process started them."""

    def __init__(self, layout: Layout, settings: Settings, *, programs: Path | None = None) -> None:
        self.layout = layout
        self.settings = settings
        self.programs = programs or Path(sysconfig.get_path("scripts"))
        self.components = components(layout, settings, programs=self.programs)

    @property
    def node_names(self) -> tuple[str, ...]:
        """The names of the workers."""
        return node_names(self.settings.workers)

    def record(self, name: str) -> ProcessRecord | None:
        """Return the running process of a component; None if it does not run."""
        return running_process(self.layout.record_file(name))

    def command(self, name: str) -> tuple[str, ...]:
        """Return the command line of a component."""
        return self.components[name].command(self.programs)

    def running(self) -> list[str]:
        """Return the names of the running components."""
        return [name for name in self.components if self.record(name) is not None]

    def initialize_replicas(self) -> None:
        """Initialize the apiservers' data directories that are empty, as `howbe-apiserver init` does.

        Raises UsageError if one contains something else.
        """
        for replica_id in REPLICA_IDS:
            folder = self.layout.data_dir(replica_id)
            if not _has_content(folder):
                initialize(folder, cluster_id=self.settings.cluster_id, replica_id=replica_id)

    def start(self, name: str) -> bool:
        """Start a component and return True, or return False if it is already running. Raises ProcessError,
        and UsageError if a port is taken."""
        if self.record(name) is not None:
            return False
        command = self.command(name)
        self._check_ports(name)
        try:
            record = start_detached(command, log=self.layout.log_file(name))
        except OSError as error:
            raise ProcessError(f"{name}: cannot run {command[0]}: {error.strerror}") from error
        save_record(record, self.layout.record_file(name))
        return True

    def start_all(self) -> list[str]:
        """Start the components that do not run, and return their names. They are forked from one launcher
        process, so that they share memory.

        Raises UsageError if a port is taken: before anything is started if no component runs, otherwise after
        the others were started.
        """
        missing = [name for name in self.components if self.record(name) is None]
        if len(missing) == len(self.components):
            for name in missing:
                self._check_ports(name)
        started, problems = [], []
        for name in missing:
            try:
                self._check_ports(name)
            except UsageError as problem:
                problems.append(problem.message)
            else:
                started.append(name)
        if started:
            self._launch(started)
        if problems:
            also = f" (started: {' '.join(started)})" if started else ""
            raise UsageError("; ".join(problems) + also)
        return started

    def _launch(self, names: list[str]) -> None:
        """Have the launcher start these components, and wait for its end. Raises ProcessError."""
        # The launcher overwrites its command line with each component's, so it needs this much padding.
        room = " " * max(len(os.fsencode(" ".join(self.command(name)))) for name in names)
        command = [
            sys.executable,
            "-P",
            "-m",
            "h9s.local_cluster.launcher",
            room,
            str(self.layout.state_dir),
            *names,
        ]
        run_to_end(command, what=f"{' '.join(names)} could not be started")

    def _check_ports(self, name: str) -> None:
        """Raise UsageError if a port of the component is taken.

        After howbe-ingress was killed, its HAProxy keeps running and its ports are taken. The next
        howbe-ingress takes them over.
        """
        ports = self.components[name].ports
        if name == INGRESS and self._haproxies():
            ports = {port: ports[port] for port in ports if port not in self.layout.ingress_ports}
        check_ports(name, ports)

    def check_alive(self, names: Iterable[str] | None = None) -> None:
        """Raise ProcessError, with the end of its log, if a component has died."""
        if names is None:
            names = self.components
        for name in names:
            if self.record(name) is None:
                last = tail(self.layout.log_file(name)) or "(it logged nothing)"
                raise ProcessError(f"{name} has died; {self.layout.log_file(name)} ends with:\n{last}")

    def signal(self, name: str, number: signal.Signals) -> bool:
        """Send a signal to a component; return whether the component was running."""
        record = self.record(name)
        return record is not None and record.signal(number)

    def hang(self, name: str) -> bool:
        """Stop the event loop of a component, but not its other threads. Return whether it ran.

        Raises UsageError if it is still starting, or if it runs an older version.
        """
        record = self.record(name)
        if record is None:
            return False
        require_hang_signal(name, record.pid)
        return record.signal(HANG_SIGNAL)

    def resume(self, name: str) -> bool:
        """Let a component go on that was frozen or made to hang. Return whether it ran."""
        record = self.record(name)
        if record is None:
            return False
        if handles(record.pid, RESUME_SIGNAL):
            record.signal(RESUME_SIGNAL)
        return record.signal(signal.SIGCONT)

    def kill(self, *names: str) -> None:
        """Kill components and wait until they have ended."""
        records = [record for name in names if (record := self.record(name)) is not None]
        for record in records:
            record.signal(signal.SIGKILL)
        for record in records:
            record.wait(10.0)

    def stop(self, *names: str) -> list[str]:
        """Stop components, after a timeout with SIGKILL; return those that ran."""
        records = {name: record for name in names if (record := self.record(name)) is not None}
        for name, record in records.items():
            self.resume(name)
            record.signal(signal.SIGTERM)
        for name, record in records.items():
            record.stop(grace=_STOP_GRACE_SECONDS)
            self.layout.record_file(name).unlink(missing_ok=True)
        return list(records)

    def stop_all(self) -> list[str]:
        """Stop all components. The apiservers come last, and the controllers first, so that nothing
        restarts what is stopped."""
        recorded = [path.stem for path in sorted(self.layout.run_dir.glob("*.pid"))]
        non_replicas = [name for name in recorded if name not in REPLICA_IDS]
        stopped = self.stop(SCHEDULER, CONTROLLER_MANAGER, *non_replicas)
        self._stop_haproxy()
        return stopped + self.stop(*REPLICA_IDS)

    def _haproxies(self) -> list[int]:
        # This is imported here, because servers without an ingress load this module too.
        from h9s.ingress.haproxy import running_haproxies

        return running_haproxies(self.layout.data_dir(INGRESS))

    def _stop_haproxy(self) -> None:
        """Stop the HAProxy that a killed howbe-ingress has left."""
        for pid in self._haproxies():
            if (record := record_of(pid)) is not None:
                record.stop(grace=_STOP_GRACE_SECONDS)

    def remove_pods(self) -> list[str]:
        """Stop and remove the pods of all stopped workers; return the workers' names.

        Raises ProcessError with the output of a howbelet that fails.
        """
        workers = [name for name in self.node_names if _has_content(self.layout.data_dir(name))]
        removals = {
            name: subprocess.Popen(
                [*self.command(name), "--remove-pods", "--cleanup"],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            for name in workers
        }
        output = {name: removal.communicate()[0].strip() for name, removal in removals.items()}
        for name, removal in removals.items():
            if removal.returncode != 0:
                failure = f"the pods of {name} could not be removed (exit code {removal.returncode})"
                raise ProcessError(f"{failure}:\n{output[name]}")
        return workers

    def clean_up_network(self) -> None:
        """Remove the kernel's network rules of the stopped proxy. Raises ProcessError with its output."""
        run_to_end([*self.command(PROXY), "--cleanup"], what=f"{PROXY} could not clean up")


def existing_cluster(layout: Layout) -> LocalCluster:
    """Return the cluster in a state directory, running or not. Raises UsageError if there is none."""
    settings = load_settings(layout.state_dir) if layout.state_dir.exists() else None
    if settings is None:
        raise UsageError(f"{layout.state_dir} does not contain a cluster")
    return LocalCluster(replace(layout, base_port=settings.base_port), settings)


def check_ports(name: str, ports: Mapping[int, str]) -> None:
    """Raise UsageError if a port is taken. `ports` says what each port is for."""
    for port, purpose in ports.items():
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            # A listener prevents the bind. Old connections that are still closing do not.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((HOST, port))
            except OSError as error:
                raise UsageError(
                    f"port {port} on {HOST} ({name}: {purpose}) cannot be used: {error.strerror}. Stop the "
                    "program that listens there, or choose another --base-port"
                ) from error


@contextmanager
def exclusive(layout: Layout, *, timeout: float = _LOCK_SECONDS) -> Iterator[None]:
    """Lock the cluster against other starts and stops. Raises UsageError if it stays locked for `timeout`
    seconds."""
    layout.state_dir.mkdir(parents=True, exist_ok=True)
    with layout.lock_file.open("w") as file:
        if not becomes_true(lambda: _try_lock(file), timeout=timeout):
            raise UsageError(f"another process is starting or stopping the cluster in {layout.state_dir}")
        yield


def _try_lock(file: TextIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def wipe(layout: Layout) -> str:
    """Remove the state of a stopped cluster and its contexts, but no other files in the directory.

    Returns why a context is left in a kubeconfig, or "". Raises UsageError if files may not be removed.
    """
    context, problem = UserContext(layout.state_dir), ""
    try:
        context.remove(layout.kubeconfig)
    except UsageError as error:
        problem = error.message
    ours = [layout.pki_dir, layout.run_dir, layout.log_dir, layout.clients_dir]
    # The folders of the replicas (r1, ...) and of the nodes (n1, ...).
    ours += [path for path in layout.state_dir.glob("[rn][0-9]*") if path.is_dir()]
    ours += [layout.data_dir(PROXY), layout.data_dir(INGRESS)]
    left = []
    for folder in ours:
        if folder.exists():
            unmount_nfs(folder)
            try:
                shutil.rmtree(folder)
            except PermissionError:
                left.append(str(folder))
    for file in (
        layout.admin_config,
        members_file(layout.admin_config),
        context.record_file,
        layout.settings_file,
        layout.lock_file,
    ):
        file.unlink(missing_ok=True)
    if left:
        raise UsageError(
            "the cluster is gone, but containers have left files of another user in its volumes. "
            f"Remove them with `sudo rm -r {shlex.join(left)}`" + (f"; {problem}" if problem else "")
        )
    if not any(layout.state_dir.iterdir()):
        os.rmdir(layout.state_dir)
    return problem


def _has_content(folder: Path) -> bool:
    return folder.is_dir() and any(folder.iterdir())


@dataclass(frozen=True)
class Stopped:
    """The components that were stopped, and the workers whose pods were removed."""

    components: tuple[str, ...]
    workers: tuple[str, ...]
    #: Why the context is still in the user's kubeconfig after the state was removed.
    kubeconfig_problem: str = ""


def take_down(layout: Layout, *, wipe_state: bool = False) -> Stopped:
    """Stop a cluster and its pods; keep or remove its state.

    Raises UsageError if there is no cluster, ProcessError if pods could not be stopped; the state is then
    kept.
    """
    cluster = existing_cluster(layout)
    with exclusive(layout):
        components = tuple(cluster.stop_all())
        workers = tuple(cluster.remove_pods())
        if cluster.settings.runtime == "docker":
            cluster.clean_up_network()
        problem = wipe(layout) if wipe_state else ""
    return Stopped(components, workers, problem)
