"""A machine with pods and somebody outside, each a network namespace: what a proxy leads between."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from cluster.slowness import scaled
from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.testing.namespaces import NetworkNamespace
from tests.builders.nodes import node
from tests.integration.proxy import crowd
from tests.waiting import TIMEOUT_SECONDS

NODE_ADDRESS, OUTSIDE_ADDRESS = "192.168.50.1", "192.168.50.2"
POD_RANGE, OWN_RANGE, SERVICE_RANGE = "10.244.0.0/16", "10.244.1.0/24", "10.96.0.0/16"
#: More than a crowd brings. A pod with a full queue drops new connections, as if its machine were lost.
_BACKLOG = 65535


class Machine:
    """`host`, where the proxy works, `pods` on it, and `outside`, another machine on its network."""

    def __init__(self, pods: int = 3) -> None:
        prefix = f"h9s{os.getpid()}"
        self.host = NetworkNamespace(f"{prefix}h")
        self.external = NetworkNamespace(f"{prefix}o")
        self.host.join(self.external, f"{NODE_ADDRESS}/24", f"{OUTSIDE_ADDRESS}/24")
        self.external.run("ip", "route", "add", "default", "via", NODE_ADDRESS)
        self.host.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        self.pods: list[NetworkNamespace] = []
        self.stops: list[Callable[[], None]] = []
        for number in range(pods):
            pod = NetworkNamespace(f"{prefix}p{number}")
            self.host.join(pod, f"10.244.1.{4 * number + 1}/30", f"{pod_address(number)}/30")
            pod.run("ip", "route", "add", "default", "via", f"10.244.1.{4 * number + 1}")
            pod.run("sysctl", "-qw", f"net.core.somaxconn={_BACKLOG}")
            self.pods.append(pod)

    def close(self) -> None:
        for stop in self.stops:
            stop()
        for namespace in (*self.pods, self.external, self.host):
            namespace.close()

    def serve(self, number: int, *, port: int = 8080, on_host: bool = False) -> None:
        """Have a pod, or the machine, answer each line and each datagram with the number and who asked."""
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            listener = (self.host if on_host else self.pods[number]).call(partial(_bound, kind, port))
            answer = _answer_streams if kind == socket.SOCK_STREAM else _answer_datagrams
            thread = threading.Thread(target=answer, args=(listener, str(number)), daemon=True)
            thread.start()
            self.stops.append(partial(_stop, listener, thread))


def pod_address(number: int) -> str:
    return f"10.244.1.{4 * number + 2}"


def connect(
    namespace: NetworkNamespace, address: str, port: int, *, timeout: float = TIMEOUT_SECONDS
) -> Connection:
    return Connection(namespace.call(lambda: socket.create_connection((address, port), timeout)))


def ask(
    namespace: NetworkNamespace, address: str, port: int, *, timeout: float = TIMEOUT_SECONDS
) -> tuple[int, str]:
    """Which pod answers a new connection, and whom it believes to talk to."""
    connection = connect(namespace, address, port, timeout=timeout)
    try:
        return connection.ask()
    finally:
        connection.close()


@contextmanager
def crowds(namespace: NetworkNamespace, address: str, port: int, *, seconds: float) -> Iterator[Counter[str]]:
    """Clients connect while the block runs, hundreds at once. Afterwards it is known how many were
    "answered", "refused", or "silent": neither within `seconds`."""
    command = [sys.executable, crowd.__file__, address, str(port), str(seconds)]
    # A process of its own: the threads of this one take turns.
    process = namespace.call(
        lambda: subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    )
    found: Counter[str] = Counter()
    try:
        yield found
    finally:
        output, _ = process.communicate()
        found.update(json.loads(output))


class Connection:
    """A client's connection, or a datagram socket that sends to one address."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock

    def ask(self) -> tuple[int, str]:
        self._socket.sendall(b"?\n")
        number, peer = self._socket.recv(100).decode().split()
        return int(number), peer

    def close(self) -> None:
        self._socket.close()


def datagrams(namespace: NetworkNamespace, address: str, port: int) -> Connection:
    def make() -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.settimeout(scaled(30))
        sock.connect((address, port))
        return sock

    return Connection(namespace.call(make))


def own_node() -> core_pb2.Node:
    """Return the node of the machine."""
    return node(addresses={"InternalIP": NODE_ADDRESS}, spec={"pod_cidr": OWN_RANGE})


def network() -> network_pb2.ClusterNetwork:
    made = network_pb2.ClusterNetwork()
    made.metadata.name = "cluster"
    made.spec.pod_cidr, made.spec.service_cidr, made.spec.dns_address = POD_RANGE, SERVICE_RANGE, "10.96.0.10"
    return made


def service(name: str = "web", address: str = "10.96.1.1", **spec: object) -> services_pb2.Service:
    made = services_pb2.Service(spec=services_pb2.ServiceSpec(**spec))  # type: ignore[arg-type]
    made.metadata.namespace, made.metadata.name = "default", name
    made.spec.cluster_ip = address
    made.spec.cluster_ips.append(address)
    if not made.spec.ports:
        made.spec.ports.add(name="http", port=80, protocol="TCP", node_port=30080)
        made.spec.ports.add(name="dns", port=53, protocol="UDP", node_port=30053)
    return made


def endpoint_slice(
    pods: Iterable[int], *, name: str = "web", elsewhere: Iterable[int] = ()
) -> services_pb2.EndpointSlice:
    """`elsewhere`: those of the pods that count as another node's."""
    made = services_pb2.EndpointSlice(address_type="IPv4")
    made.metadata.namespace, made.metadata.name = "default", f"{name}-1"
    made.metadata.labels["kubernetes.io/service-name"] = name
    made.ports.add(name="http", port=8080, protocol="TCP")
    made.ports.add(name="dns", port=8080, protocol="UDP")
    for number in pods:
        endpoint = made.endpoints.add(addresses=[pod_address(number)])
        endpoint.node_name = "n2" if number in elsewhere else "n1"
        endpoint.conditions.ready = True
    return made


def _bound(kind: int, port: int) -> socket.socket:
    sock = socket.socket(socket.AF_INET, kind)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("", port))
    if kind == socket.SOCK_STREAM:
        sock.listen(_BACKLOG)
    return sock


def _answer_streams(listener: socket.socket, name: str) -> None:
    def answer(connection: socket.socket, peer: str) -> None:
        with connection, suppress(OSError):
            while connection.recv(100):
                connection.sendall(f"{name} {peer}".encode())

    with suppress(OSError):
        while True:
            connection, (peer, _) = listener.accept()
            threading.Thread(target=answer, args=(connection, peer), daemon=True).start()


def _answer_datagrams(listener: socket.socket, name: str) -> None:
    with suppress(OSError):
        while True:
            _, peer = listener.recvfrom(100)
            if not peer:
                return
            listener.sendto(f"{name} {peer[0]}".encode(), peer)


def _stop(listener: socket.socket, thread: threading.Thread) -> None:
    with suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)
    listener.close()
    thread.join(scaled(1))
