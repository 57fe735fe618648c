"""Three guests that follow a Git repository with the shop, under two clients that record confirmed writes.

One client places orders in the application. The other one writes to PostgreSQL itself, and so can go on while
the application is broken.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, TypeVar

from cluster.git_server import GitServer
from cluster.lab.bare import postgres
from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.volume_cluster import CLIENT, VolumeCluster, volume_cluster
from cluster.registry import Registry, running_registry
from cluster.shop import releases
from cluster.shop.customer import Customer
from cluster.shop.releases import CLAIM, STACK
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.sync_pb2 import Sync
from h9s._pb.updates_pb2 import StackUpdate
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds.descriptions import ApiObject
from h9s.api.stacks import updates
from h9s.api.volumes import replication
from h9s.client.client import Client
from h9s.client.informer import Informer
from tests.lab.volumes.support import TIMEOUT, ask, eventually, is_ready
from tests.waiting import until

M = TypeVar("M", bound=ApiObject)
SYNC, _PORT = "home", 8000


class Site:
    """What should run: the images `web` and `db`, and this `version` of the application."""

    def __init__(self, cluster: VolumeCluster, registry: Registry, repository: GitServer) -> None:
        self.cluster, self.registry, self.repository = cluster, registry, repository
        self.version = 1
        self.web = releases.publish_application(registry, self.version)
        self.db = releases.publish_database(registry, 1)
        self._began = time.monotonic()
        self._recording = ExitStack()
        self._own_namespaces: set[str] = set()
        self.customer, self.writer = self._new_clients()

    def open(self) -> None:
        """Add the sync, and wait until the first version confirms writes."""
        self.commit()
        for name in ("deploy-key", "known-hosts"):
            self.cluster.shell(CLIENT, f"cat >/root/{name}", text=(self.repository.folder / name).read_text())
        keys = "--key-file /root/deploy-key --known-hosts /root/known-hosts"
        options = f"{keys} --create-service-account --interval 10s --yes"
        self.note(self.howbectl(f"sync add {SYNC} {self.repository.url} {options}"))
        self.await_folder("Synced")
        self._own_namespaces = self.namespaces()
        self.start_clients()
        self.await_whole()

    def note(self, text: str) -> None:
        print(f"[{time.monotonic() - self._began:4.0f} s] {text}", flush=True)

    def howbectl(self, line: str) -> str:
        return self.cluster.shell(CLIENT, f"howbectl {line} 2>&1")

    def why(self) -> str:
        return self.cluster.shell(CLIENT, f"howbectl why stack/{STACK} 2>&1 || true")

    def commit(self, *, web: str = "", db: str = "", rehearse: bool = True) -> str:
        """Commit the file with these images in place of those that run, and return the commit's short id."""
        text = releases.compose_file(
            web or self.web, db or self.db, port=_PORT, db_port=postgres.PORT, update={"rehearse": rehearse}
        )
        commit = self.repository.commit({f"{STACK}/compose.yaml": text})
        self.note(f"commit {commit}: {web or db}")
        return commit

    # The clients

    def start_clients(self) -> None:
        """Start new clients, which know nothing of earlier writes."""
        self.customer, self.writer = self._new_clients()
        self._recording.enter_context(self.customer.recording(0.5))
        self._recording.enter_context(self.writer.recording(0.2))

    def stop_clients(self) -> None:
        self._recording.close()

    def await_writes(self) -> None:
        self.writer.await_commits(3, timeout=TIMEOUT)
        self.customer.await_commits(3, timeout=TIMEOUT)

    def _new_clients(self) -> tuple[Customer, CommitRecorder]:
        machine, address = self.cluster.lab.neighbour, self.cluster.lab.topology.free_address
        writer = CommitRecorder(machine, (address, postgres.PORT), postgres.PostgresSession)
        return Customer(machine, (address, _PORT)), writer

    # What the cluster has

    def objects(self, kind: type[M], namespace: str = "") -> list[M]:
        return list(ask(self.cluster, lambda client: client.list(kind, namespace)).items)

    def await_object(self, kind: type[M], holds: Callable[[M], object]) -> M:
        """Return the first object of this kind for which the condition holds, however briefly."""

        async def watch(client: Client) -> M:
            found: list[M] = []
            informer = Informer(client, kind)
            informer.add_handler(lambda _, new: found.append(new) if new is not None and holds(new) else None)
            running = asyncio.create_task(informer.run())
            try:
                await until(lambda: found, seconds=TIMEOUT)
            finally:
                running.cancel()
            return found[0]

        return ask(self.cluster, watch)

    def namespaces(self) -> set[str]:
        return {each.metadata.name for each in self.objects(Namespace)}

    def is_rehearsal(self, obj: ApiObject) -> bool:
        """Return whether the object is in a namespace that has appeared since the first deploy."""
        return obj.metadata.namespace not in self._own_namespaces

    def images(self) -> set[str]:
        """Return those of the stack's pods."""
        return {each.image for pod in self.objects(Pod, STACK) for each in pod.spec.containers}

    def stack_update(self) -> StackUpdate:
        """Return the stack's StackUpdate, which is empty if there is none."""
        name = updates.update_name(STACK)
        found, _ = ask(self.cluster, lambda client: client.look_up(StackUpdate, name, STACK))
        return found or StackUpdate()

    def volume(self) -> ReplicatedVolume:
        """Return the volume that the database has now."""
        claim = ask(self.cluster, lambda client: client.get(PersistentVolumeClaim, CLAIM, STACK))
        return ask(self.cluster, lambda client: client.get(ReplicatedVolume, claim.spec.volume_name))

    def syncing_server(self) -> str:
        return self.objects(Sync)[0].status.server

    def await_folder(self, state: str, commit: str = "") -> Any:
        """Wait until `sync ls` shows the stack in this state, for this commit. Return what it shows."""
        deadline = time.monotonic() + 2 * TIMEOUT
        while True:
            (folder,) = json.loads(self.howbectl("sync ls -o json --request-timeout 2m"))[0]["folders"]
            if folder["state"] == state and folder["commit"].startswith(commit):
                self.note(f"{state}: {folder.get('message', '')}")
                return folder
            assert time.monotonic() < deadline, f"it does not become {state} at {commit}: {folder}"
            # This pace leaves the processor to the guests.
            time.sleep(2)

    def await_polls(self, count: int) -> None:
        """Wait until the sync has asked the Git server so many more times."""
        log = self.repository.folder / "sshd.log"
        wanted = log.read_text().count("Accepted publickey") + count
        eventually(lambda: log.read_text().count("Accepted publickey") >= wanted)

    # Power cuts

    def cut_power(self, name: str) -> None:
        self.cluster.cut_power(name)
        self.note(f"{name} has lost its power")

    def bring_back(self, name: str) -> None:
        """Start the machine, once the cluster has missed it and the shop works without it."""
        eventually(lambda: not is_ready(self.cluster, name))
        self.await_writes()
        self.note(f"the shop works without {name}")
        self.cluster.power_on(name)

    def await_whole(self) -> None:
        """Wait until nothing is left of a rehearsal, and any machine may be lost again."""
        eventually(lambda: all(is_ready(self.cluster, name) for name in self.cluster.guests))
        eventually(lambda: self.namespaces() == self._own_namespaces)

        def is_replicated() -> bool:
            volumes = self.objects(ReplicatedVolume)
            return len(volumes) == len(self.objects(PersistentVolumeClaim, STACK)) and all(
                each.status.phase == replication.REPLICATED for each in volumes
            )

        eventually(is_replicated)
        eventually(lambda: all(map(replication.is_proven, self.volume().status.copies)))
        self.await_writes()
        self.note("all machines and copies are there")


@contextmanager
def prepared_site(folder: Path) -> Iterator[Site]:
    """Yield a cluster with a registry and a Git server, which is not followed yet."""
    with (
        volume_cluster(3, guests_are_servers=True, public=True) as cluster,
        running_registry(cluster.lab.topology.host_link_address) as registry,
    ):
        lab = cluster.lab
        registry.allow_on(lab)
        repository = GitServer(folder, lab.topology.neighbour_address, 22)
        lab.neighbour.run(["mkdir", "-p", "/run/sshd"])
        lab.neighbour.start_process(repository.command, log=folder / "sshd.log", environment={})
        site = Site(cluster, registry, repository)
        try:
            yield site
        finally:
            site.stop_clients()
