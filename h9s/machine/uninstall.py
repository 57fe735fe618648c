"""Removes h9s from this machine: pods, membership in the cluster, rules in the kernel, and files.

The invariant: unless a person allows it, no file is removed while this machine may have the last up-to-date
copy of a volume. So everything that can refuse comes first, and the files go last:

1. Ask whether a replicated volume needs this machine.
2. Leave the cluster, while h9s still runs. The other servers may refuse. After the pods have ended, the
   question of step 1 is asked again.
3. Stop h9s, and only then remove what it would otherwise create again.
4. Remove the files, which until then let the command be repeated.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

from h9s._pb import core_pb2
from h9s.api.volumes.last_copies import ALLOW_LAST_COPY
from h9s.client.client import Client
from h9s.client.daemons.configuration import with_generation
from h9s.client.objects.updates import read_merge_write
from h9s.client.retry import RetryPolicy
from h9s.clock import Clock, system_random
from h9s.concurrency.waiting import becomes_true, wait_until
from h9s.config import ClientConfig
from h9s.errors import (
    H9sError,
    NotFoundError,
    RefusedError,
    TimeoutExpiredError,
    UsageError,
)
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.pause_image import IMAGE as PAUSE_IMAGE
from h9s.kubelet.docker.slices import remove_drop_ins
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.kernel.cgroups import remove_pods_cgroup
from h9s.kubelet.kernel.linux_mounts import unmount_nfs
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.machine import clones, docker_settings, systemd, volume_copies
from h9s.machine.checks.engine import engine_address
from h9s.machine.firewall.commands import installed_firewalls, withdraw
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine.pace import slowness
from h9s.machine.server_calls import client_configs, load_client_config
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.supervisor.stop_pods import stop_pods
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.programs.progress import Progress

#: How long the cluster may take to answer, and the supervisor to stop, in seconds.
_ANSWER_SECONDS = 10.0
_STOP_SECONDS = 60.0
#: How long replicated volumes may take to switch over when their pods have ended.
_SWITCH_SECONDS = 60.0


class Uninstallation:
    """The steps that remove h9s, in their order. Each may be repeated after an interruption."""

    def __init__(
        self, layout: Layout, *, installation: Installation, progress: Progress, clock: Clock
    ) -> None:
        self._installation = installation
        self._layout = layout
        self._progress = progress
        self._clock = clock

    def run(
        self,
        identity: MachineIdentity | None,
        *,
        force: bool,
        allow_last_copy: bool = False,
        keep_copies: bool = False,
    ) -> None:
        """Remove everything.

        Raises RefusedError if this is a server that its cluster cannot do without now, unless `force` is set.
        It does the same if a replicated volume cannot, unless that is allowed or the copies are kept.
        """
        if not allow_last_copy and not keep_copies:
            found = asyncio.run(self._needed_copies(identity.node_name if identity is not None else ""))
            # An obstacle that `passes` goes away once the pods have ended, so `_leave_volumes` checks those
            # later.
            _refuse_last([each for each in found if not each.passes], "nothing was removed")
        self._leave_cluster(identity, force=force, allow_last_copy=allow_last_copy, keep_copies=keep_copies)
        self._clean_machine(identity)
        self._remove_files(keep_copies=keep_copies)

    def _leave_cluster(
        self, identity: MachineIdentity | None, *, force: bool, allow_last_copy: bool, keep_copies: bool
    ) -> None:
        """Give up the replica, the pods, the volumes and the Node, in this order.

        The replica goes first, so that a refusal leaves the pods running. The volumes can switch over only
        when their pods have ended, and the Node goes when nothing is left on it.
        """
        node = identity.node_name if identity is not None else ""
        is_server = identity is not None and identity.role == SERVER
        # If the cluster has refused this machine's name, the machine is a clone. The replica and the Node
        # with that name then belong to the original, and must stay.
        is_member = not self._layout.name_refusal.exists()
        if identity is not None and is_server and is_member:
            with self._progress.step("cluster") as step:
                step.result = asyncio.run(self._remove_replica(identity.replica_id, force=force))
        with self._progress.step("pods") as step:
            was_running = stop_pods(self._layout, clock=self._clock)
            step.result = "ended" if was_running else "h9s is not running"
        if is_member and not keep_copies:
            self._leave_volumes(node, is_server=is_server, allow_last_copy=allow_last_copy)
        # Only a server has the administrator's key, which deleting a Node takes.
        if is_server and is_member:
            with self._progress.step("node") as step:
                step.result = asyncio.run(self._delete_node(node, allow_last_copy=allow_last_copy))

    def _clean_machine(self, identity: MachineIdentity | None) -> None:
        """Stop h9s, and undo what it has done to Docker, the kernel, the firewall and the kubeconfig."""
        with self._progress.step("processes") as step:
            systemd.uninstall()
            self._stop_supervisor()
            step.result = "stopped"
        if identity is not None and self._layout.client_config(HOWBELET).exists():
            with self._progress.step("containers and network") as step:
                clones.remove_pods(identity.node_name, self._layout)
                remove_pods_cgroup()
                remove_drop_ins()
                step.result = asyncio.run(self._remove_pause_image())
        if firewalls := installed_firewalls():
            with self._progress.step("firewall") as step:
                step.result = asyncio.run(withdraw(firewalls))
        docker_settings.undo(note=self._layout.docker_note)
        if identity is not None and identity.role == SERVER:
            with self._progress.step("kubeconfig") as step:
                step.result = self._remove_context()

    def _leave_volumes(self, node: str, *, is_server: bool, allow_last_copy: bool) -> None:
        """Wait for switchovers, and ask again: the other copy may have been lost while the pods ended."""
        if not volume_copies.read_notes(self._layout):
            return
        with self._progress.step("replicated volumes") as step:
            found = asyncio.run(self._needed_copies(node, wait_seconds=_SWITCH_SECONDS * slowness()))
            if not allow_last_copy:
                outcome = "no file was removed, and `systemctl restart h9s` serves them again"
                if is_server:
                    outcome += ", but this server has left the control plane"
                _refuse_last(found, outcome)
            given_up = "; ".join(each.text for each in found)
            step.result = f"given up: {given_up}" if found else "continue with their other copies"

    def _remove_files(self, *, keep_copies: bool) -> None:
        data = self._layout.data(HOWBELET)
        kept = {each.parent for each in volume_copies.read_notes(self._layout)} if keep_copies else set()
        # List each kept folder under both of its paths, since the data directory may be a symlink.
        own = [each for each in kept if each.is_relative_to(data.resolve())]
        keep = {self._layout.kubeconfig, *kept, *(data / each.relative_to(data.resolve()) for each in own)}
        unmount_nfs(data)
        volume_copies.require_unmounted(self._layout)
        # The pools go before the note that lists them.
        for directory, name in pool_disks.noted_directories(data).items():
            with self._progress.step(f"pool {name}") as step:
                step.result = _empty_pool(directory, data, keep=kept)
        with self._progress.step("files") as step:
            for folder in (self._layout.state, self._layout.etc, self._layout.run):
                if folder.exists():
                    _remove(folder, keep=keep)
            self._installation.remove()
            step.result = "removed" + "".join(f", except {each}" for each in own)
            if self._layout.kubeconfig.exists():
                step.result += f", except {self._layout.kubeconfig}, which may have keys of other clusters"

    def _remove_context(self) -> str:
        try:
            UserContext(self._layout.etc).remove(self._layout.kubeconfig)
        except UsageError as error:
            return f"the context was not removed: {error.message}"
        return "has no context of this cluster any more"

    def _open_client(self, config: ClientConfig | None = None) -> Client:
        # After a restore, another server may have this one's name. Binding the client to the cluster's
        # generation in its certificate keeps it from removing that server.
        config = with_generation(config or ClientConfig.load(self._layout.admin_config))
        retry = RetryPolicy(deadline=_ANSWER_SECONDS * slowness())
        return Client(config, clock=self._clock, rng=system_random(), retry=retry, name="h9s")

    async def _needed_copies(self, node: str, *, wait_seconds: float = 0.0) -> list[volume_copies.Obstacle]:
        """Return what speaks against removing this machine's copies, after waiting up to `wait_seconds` for
        switchovers."""
        notes = volume_copies.read_notes(self._layout)
        if not notes or (config := load_client_config(client_configs(self._layout))) is None:
            # Without a cluster to ask, every copy counts as needed.
            return list(volume_copies.obstacles(notes, (), node, ()))
        found: list[volume_copies.Obstacle] = []

        async def missing() -> str:
            found[:] = await volume_copies.ask_obstacles(client, notes, node)
            return "a switchover" if wait_seconds and any(each.passes for each in found) else ""

        async with self._open_client(config) as client:
            # A timeout is no error here. The result lists the volumes that have not switched over.
            with suppress(TimeoutExpiredError):
                await wait_until(
                    missing, what="volumes", timeout=wait_seconds, interval=0.25, clock=self._clock
                )
        return found

    async def _remove_replica(self, name: str, *, force: bool) -> str:
        """Remove this server from the control plane; return what was done."""
        async with self._open_client() as client:
            try:
                status = await client.cluster_status()
                if [replica.id for replica in status.replicas if replica.voter] == [name]:
                    return "this is its last server, so the cluster is deleted"
                await client.members.remove(name)
            except H9sError as error:
                why = error.message
                is_stopped = load_supervisor(self._layout.supervisor_state) is None
                if is_stopped and isinstance(error, TimeoutExpiredError):
                    why = "no leader responds, and h9s is not running here (`systemctl start h9s` starts it)"
                if not force:
                    raise RefusedError(
                        f"nothing was removed: {why}. Try again when the cluster works. If it is gone for "
                        "good, `h9s uninstall --force` removes h9s anyway"
                    ) from error
                return f"{name} is still a member: {why}"
        return f"{name} is no longer a member"

    async def _delete_node(self, name: str, *, allow_last_copy: bool) -> str:
        async def allow(node: core_pb2.Node) -> None:
            node.metadata.annotations[ALLOW_LAST_COPY] = "true"
            await client.update(node)

        async with self._open_client() as client:
            try:
                if allow_last_copy:
                    await read_merge_write(client, partial(client.get, core_pb2.Node, name), allow)
                await client.delete(core_pb2.Node, name)
            except NotFoundError:
                return "there was none"
            except H9sError as error:
                return f"not deleted: {error.message}"
        return "deleted"

    async def _remove_pause_image(self) -> str:
        """Remove the image that holds the network of each pod; return what became of it."""
        engine = DockerClient(engine_address(), clock=self._clock)
        try:
            await engine.connect()
            await engine.call("image delete", "DELETE", f"/images/{PAUSE_IMAGE}")
        except RuntimeFailureError as error:
            # Pods were plain processes, or pods of another cluster use it.
            return f"removed; the image {PAUSE_IMAGE} was not removed: {error.message}"
        finally:
            await engine.close()
        return "removed"

    def _stop_supervisor(self) -> None:
        """Stop a supervisor that systemd has not started."""
        state = load_supervisor(self._layout.supervisor_state)
        if state is None:
            return
        os.kill(state.pid, signal.SIGTERM)
        path, timeout = self._layout.supervisor_state, _STOP_SECONDS * slowness()
        if not becomes_true(lambda: load_supervisor(path) is None, timeout=timeout, clock=self._clock):
            raise TimeoutExpiredError(f"h9s (process {state.pid}) did not stop")


def _refuse_last(obstacles: list[volume_copies.Obstacle], outcome: str) -> None:
    if obstacles:
        lines = "".join(f"\n- {each.text}" for each in obstacles)
        raise RefusedError(
            f"this machine may have the last up-to-date copy of these volumes; {outcome}{lines}\n`h9s "
            "uninstall --keep-copies` leaves them on the disk, and `--allow-last-copy` deletes them"
        )


def _empty_pool(directory: Path, data_dir: Path, *, keep: Collection[Path]) -> str:
    """Remove the directory of h9s in a pool, but not the paths `keep`. Return what was done."""
    try:
        if not pool_disks.is_present(directory, data_dir):
            return f"NOT removed, because {directory} is not there: if its disk has it, delete it yourself"
        _remove(directory.resolve(), keep=keep)
    except OSError as error:
        # A disk that has failed must not keep h9s on the machine.
        return f"NOT removed, so delete {directory} yourself: {error}"
    kept = [each for each in keep if each.is_relative_to(directory.resolve())]
    return f"removed {directory}" + "".join(f", except {each}" for each in kept)


def _remove(folder: Path, *, keep: Collection[Path]) -> None:
    """Remove a folder, but not the paths `keep` in it. A mount point, such as a container's volume, is only
    emptied."""
    if not folder.is_mount() and not any(folder in each.parents and os.path.lexists(each) for each in keep):
        shutil.rmtree(folder)
        return
    for entry in set(folder.iterdir()).difference(keep):
        if any(entry in each.parents for each in keep):
            _remove(entry, keep=keep)
        elif entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
