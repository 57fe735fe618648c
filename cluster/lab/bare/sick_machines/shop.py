"""The stack `shop`: PostgreSQL, a site with a volume, a site with one pod, and a site with two."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import yaml

from cluster.lab.bare import postgres
from cluster.lab.bare.commits import CommitRecorder
from cluster.lab.bare.sick_machines.timeline import Timeline, is_ready
from cluster.lab.bare.sick_machines.visitors import Site, Visitors
from cluster.lab.bare.volume_cluster import CLIENT, TIMEOUT, VolumeCluster, make_leader
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import REPLICATED
from h9s.concurrency.waiting import becomes_true
from h9s.errors import TimeoutExpiredError

STACK = "shop"
_PUBLISHED_PORT = 8080
#: Through the Ingress: one pod with a volume, one pod, and two pods. The last is `solo` without the Ingress.
WEB, SOLO, PAIR = Site("web.test", 80), Site("solo.test", 80), Site("pair.test", 80)
PUBLISHED = Site("port.test", _PUBLISHED_PORT)
_CONTROLLERS_LEASE = "howbe-controller-manager"
#: The services that have one pod.
_SINGLE = ("db", "web", "solo")
_POD_COUNT = len(_SINGLE) + 2
_VOLUME_COUNT = 2
_COMMIT_INTERVAL = 0.2
#: What a howbelet logs when its first test of the pod network has passed.
_PATHS_WORK = "full-size packets pass between pods"


class Places(NamedTuple):
    """The machine that runs the database, the one with its second copy, and the remaining one."""

    primary: str
    second: str
    third: str


def compose_file(version: int) -> str:
    """Return the stack's file. Another version replaces the pods of the services that have one pod."""
    common = {"pull_policy": "never", "restart": "always"}

    def site(name: str, version: int, **keys: object) -> dict[str, object]:
        labels = {
            "traefik.enable": "true",
            f"traefik.http.routers.{name}.rule": f"Host(`{name}.test`)",
            f"traefik.http.services.{name}.loadbalancer.server.port": "80",
        }
        script = f"trap exit TERM; mkdir -p /www; echo {version} >/www/index.html; httpd -f -h /www & wait"
        return {"image": "busybox", "command": ["sh", "-c", script], "labels": labels, **common, **keys}

    database = {
        "image": "postgres",
        "ports": [f"{postgres.PORT}:{postgres.PORT}"],
        "volumes": ["db:/var/lib/postgresql/data"],
        # Without TZ, initdb searches all time zones, which takes a guest seconds.
        "environment": {"POSTGRES_PASSWORD": postgres.PASSWORD, "TZ": "UTC", "VERSION": str(version)},
        "stop_signal": "SIGINT",
        **common,
    }
    services = {
        "db": database,
        "web": site("web", version, volumes=["uploads:/data"]),
        "solo": site("solo", version, ports=[f"{_PUBLISHED_PORT}:80"]),
        "pair": site("pair", 1, deploy={"replicas": 2}),
    }
    volumes = {"db": {"x-h9s-size": "512m"}, "uploads": {"x-h9s-size": "128m"}}
    return yaml.safe_dump({"services": services, "volumes": volumes})


class Shop:
    """The stack on a cluster that is `public`. Its methods block, and raise H9sError."""

    def __init__(self, cluster: VolumeCluster) -> None:
        lab, address = cluster.lab, cluster.lab.topology.free_address
        self.cluster = cluster
        self.timeline = Timeline(cluster)
        self.recorder = CommitRecorder(lab.neighbour, (address, postgres.PORT), postgres.PostgresSession)
        self.visitors = Visitors(lab.neighbour, address, (WEB, SOLO, PAIR, PUBLISHED))
        self._version = 0

    # -- what an administrator does

    def howbectl(self, line: str) -> str:
        """Run howbectl in the stack's namespace; return its output, with its warnings."""
        return self.cluster.shell(CLIENT, f"exec 2>&1; howbectl -n {STACK} {line}")

    def why(self) -> str:
        """Return what `howbectl why` says about the whole cluster, in one line."""
        return " ".join(self.cluster.shell(CLIENT, "howbectl why 2>&1").split())

    def doctor(self, name: str) -> str:
        """Return what `h9s doctor` finds wrong on a machine, in one line."""
        return " ".join(self.cluster.shell(name, "h9s doctor 2>&1 | grep -v '^ *ok ' || true").split())

    def deploy(self) -> None:
        """Deploy the next version, and wait as the command does."""
        self._version += 1
        script = f"cat >/tmp/{STACK}.yaml; howbectl stack deploy -c /tmp/{STACK}.yaml {STACK}"
        self.cluster.shell(CLIENT, script, text=compose_file(self._version))

    # -- where things are

    def volume(self, claim: str = "db") -> ReplicatedVolume:
        """Return the record of a claim's volume."""
        return next(each for each in self.timeline.objects(ReplicatedVolume) if each.spec.claim_name == claim)

    def node(self, name: str) -> Node:
        """Return the node of a machine."""
        return next(each for each in self.timeline.objects(Node) if each.metadata.name == name)

    def ready_pods(self, *services: str) -> list[Pod]:
        """Return the ready pods of these services; without any, of the whole stack."""
        pods = []
        for pod in self.timeline.objects(Pod):
            is_wanted = not services or pod.spec.containers[0].name in services
            if pod.metadata.namespace == STACK and is_wanted and is_ready(pod):
                pods.append(pod)
        return pods

    def places(self) -> Places:
        """Return the places of the database, which must have two copies."""
        status = self.volume().status
        (second,) = {copy.node_name for copy in status.copies} - {status.primary}
        (third,) = set(self.cluster.guests) - {status.primary, second}
        return Places(status.primary, second, third)

    def controllers(self) -> str:
        """Return the machine whose controller manager is active."""
        return self.holder(_CONTROLLERS_LEASE)

    def holder(self, lease: str) -> str:
        """Return the machine that holds this Lease of h9s, or "" if none does."""
        line = f"get lease -n h9s-system {lease} --ignore-not-found -o jsonpath={{.spec.holderIdentity}}"
        return self.cluster.howbectl(*line.split()).partition(".")[0]

    # -- putting them somewhere

    def gather(self) -> Places:
        """Wait until all is whole, and bring the services that have one pod to the database's machine."""
        self.await_whole()
        places = self.places()
        strays = [pod for pod in self.ready_pods(*_SINGLE) if pod.spec.node_name != places.primary]
        if strays:
            self.howbectl(f"cordon {places.second} {places.third}")
            self.howbectl("delete pod " + " ".join(pod.metadata.name for pod in strays))
            self.until("the services on one machine", lambda: self._runs_all_on(places.primary))
            self.howbectl(f"uncordon {places.second} {places.third}")
            self.await_whole()
        return places

    def make_leader(self, name: str) -> None:
        """Let this machine lead Raft."""

        async def transfer() -> None:
            async with self.cluster.open_client() as client:
                await make_leader(client, name)

        asyncio.run(transfer())

    def move_controllers(self, *wanted: str) -> None:
        """Restart h9s where the controller manager is active, until that is on one of these machines."""
        self.move_lease(_CONTROLLERS_LEASE, *wanted)

    def move_lease(self, lease: str, *wanted: str) -> None:
        """Restart h9s on the machine that holds this Lease, until one of these machines does."""

        def is_there() -> bool:
            holder = self.holder(lease)
            if holder and holder not in wanted:
                self._restart(holder)
            return holder in wanted

        self.until(f"the Lease {lease} on {' or '.join(wanted)}", is_there)

    # -- waiting

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Wait until the condition holds. Raises TimeoutExpiredError."""
        if not becomes_true(condition, timeout=TIMEOUT, interval=0.3):
            raise TimeoutExpiredError(f"waited {TIMEOUT:.0f} s for {what}")

    def await_answers(self) -> None:
        """Wait until the database has confirmed new rows, and each site has answered."""
        self.recorder.await_commits(3)
        self.until("an answer of each site", lambda: not self.visitors.failing_sites())

    def await_service_without(self, name: str) -> None:
        """Wait until the services that have one pod answer from other machines than this one."""

        def has_left() -> bool:
            homes = [pod.spec.node_name for pod in self.ready_pods(*_SINGLE)]
            return len(homes) == len(_SINGLE) and name not in homes

        self.until(f"the services to leave {name}", has_left)
        self.await_answers()

    def await_whole(self) -> None:
        """Wait until all nodes and pods are ready, each volume has two current copies, and all answers."""

        def is_whole() -> bool:
            phases = [each.status.phase for each in self.timeline.objects(ReplicatedVolume)]
            return (
                all(is_ready(node) for node in self.timeline.objects(Node))
                and len(self.ready_pods()) == _POD_COUNT
                and phases == [REPLICATED] * _VOLUME_COUNT
            )

        self.until("ready nodes and pods, and two copies of each volume", is_whole)
        self.await_answers()

    def _restart(self, name: str) -> None:
        """Restart h9s on a machine, and wait until its howbelet has tried the pod network again.

        The node stays ready meanwhile. A fault that began before that would be a second one.
        """
        self.cluster.shell(name, "systemctl restart h9s")
        run = self.cluster.shell(name, "systemctl show --value --property InvocationID h9s").strip()
        script = f"journalctl --no-pager _SYSTEMD_INVOCATION_ID={run}"
        self.until(f"the restart of {name}", lambda: _PATHS_WORK in self.cluster.shell(name, script))
        self.await_whole()

    def _runs_all_on(self, name: str) -> bool:
        return [pod.spec.node_name for pod in self.ready_pods(*_SINGLE)] == [name] * len(_SINGLE)


@contextmanager
def running_shop(cluster: VolumeCluster) -> Iterator[Shop]:
    """Yield the stack while its clients use it. Both volumes have their copies on the same two machines."""
    shop, last = Shop(cluster), cluster.guests[-1]
    with shop.timeline.following():
        shop.howbectl(f"cordon {last}")
        shop.deploy()
        shop.howbectl(f"wait --for=condition=Replicated --timeout={TIMEOUT:.0f}s pvc --all")
        shop.howbectl(f"uncordon {last}")
        with shop.recorder.recording(_COMMIT_INTERVAL):
            shop.await_whole()
            with shop.visitors.visiting():
                yield shop
