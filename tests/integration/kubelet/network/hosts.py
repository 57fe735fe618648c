"""Machines for tests: a network namespace each. A sandbox is a process that sleeps in one of its own."""

from __future__ import annotations

import contextlib
import json
import random
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from cluster.slowness import scaled
from h9s.network.namespaces import namespace_of, run_inside
from tests.waiting import TIMEOUT_SECONDS, block_until, expiring

ECHO_PORT = 7777
_ANSWER_SECONDS, _SILENCE_SECONDS = scaled(20), expiring(1.5)


def run(*words: str, text: str | None = None) -> str:
    done = subprocess.run(
        words, capture_output=True, text=True, input=text, check=False, timeout=TIMEOUT_SECONDS
    )
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"
    return done.stdout


class Echo:
    """Says, on UDP and TCP, from which address it was asked."""

    def __init__(self, namespace: Path, address: str = "0.0.0.0", port: int = ECHO_PORT) -> None:
        self._sockets: list[socket.socket] = []
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            one = run_inside(namespace, lambda: socket.socket(socket.AF_INET, kind))  # noqa: B023
            one.bind((address, port))
            if kind == socket.SOCK_STREAM:
                one.listen()
            self._sockets.append(one)
            work = _echo_packets if kind == socket.SOCK_DGRAM else _echo_connections
            threading.Thread(target=work, args=(one,), daemon=True).start()

    def end(self) -> None:
        for one in self._sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()


class Sandbox:
    """Stands for a container."""

    def __init__(self, host: Host) -> None:
        self.id = f"{random.SystemRandom().getrandbits(64):016x}"
        command = ["nsenter", f"--net={host.path}", "unshare", "--net", "sleep", "infinity"]
        self._process = subprocess.Popen(command)
        self.process_id = self._process.pid
        self._echo: Echo | None = None
        self.path = namespace_of(self.process_id)

        def is_there() -> bool:
            name = Path(f"/proc/{self.process_id}/comm").read_text(encoding="ascii")
            return name == "sleep\n"

        block_until(is_there)

    def serve(self) -> Sandbox:
        self._echo = Echo(self.path)
        return self

    def ask(self, address: str, port: int = ECHO_PORT, *, kind: int = socket.SOCK_DGRAM) -> str:
        """Who the other side says this is; "" where no answer comes."""
        return run_inside(self.path, lambda: ask(address, port, kind=kind))

    def is_ignored(self, address: str, port: int = ECHO_PORT, *, kind: int = socket.SOCK_DGRAM) -> bool:
        """Whether no answer comes for a while."""
        return run_inside(self.path, lambda: not ask(address, port, kind=kind, seconds=_SILENCE_SECONDS))

    def end(self) -> None:
        self._process.kill()
        self._process.wait()
        if self._echo is not None:
            self._echo.end()


class Host:
    """One machine."""

    def __init__(self, name: str) -> None:
        self.name = f"h9s-{name}-{random.SystemRandom().getrandbits(24):06x}"
        run("ip", "netns", "add", self.name)
        self.path = Path("/run/netns") / self.name
        self.run("ip", "link", "set", "lo", "up")
        self.sandboxes: list[Sandbox] = []

    def run(self, *words: str, text: str | None = None) -> str:
        return run("nsenter", f"--net={self.path}", *words, text=text)

    def sandbox(self) -> Sandbox:
        self.sandboxes.append(Sandbox(self))
        return self.sandboxes[-1]

    def ask(self, address: str, port: int = ECHO_PORT, *, kind: int = socket.SOCK_DGRAM) -> str:
        return run_inside(self.path, lambda: ask(address, port, kind=kind))

    def is_ignored(self, address: str, port: int = ECHO_PORT, *, kind: int = socket.SOCK_DGRAM) -> bool:
        """Whether no answer comes for a while."""
        return run_inside(self.path, lambda: not ask(address, port, kind=kind, seconds=_SILENCE_SECONDS))

    def json(self, *words: str) -> Any:
        return json.loads(self.run("ip", "-json", *words) or "[]")

    def routes(self) -> dict[str, str]:
        """Where ours lead: the gateway by destination."""
        return {one["dst"]: one["gateway"] for one in self.json("route", "show", "proto", "104")}

    def has_link(self, name: str) -> bool:
        return any(one.get("ifname") == name for one in self.json("link"))

    def state(self) -> list[str]:
        """All that can be left behind."""
        links = sorted(one["ifname"] for one in self.json("link"))
        tables = [self.run("nft", "list", "ruleset"), self.run("iptables", "-S")]
        # The kernel gives a device its own IPv6 addresses a second or two after it is up.
        routes = [
            line
            for line in self.run("ip", "route", "show", "table", "all").splitlines()
            if "fe80::" not in line and "ff00::" not in line
        ]
        return [str(links), *routes, self.run("ip", "neigh"), *tables]

    def end(self) -> None:
        for sandbox in self.sandboxes:
            sandbox.end()
        # wireguard-go ends only with its device.
        for link in self.json("link", "show", "type", "tun"):
            if "ifname" in link:
                self.run("ip", "link", "del", link["ifname"])
        run("ip", "netns", "del", self.name)


def cable(a: Host, b: Host, *, a_address: str, b_address: str, device: str = "eth0") -> None:
    """Join two machines; the devices are called like the other machine's role."""
    there = f"{device}-peer"
    run("ip", "-n", a.name, "link", "add", device, "type", "veth", "peer", there, "netns", b.name)
    for host, name, address in ((a, device, a_address), (b, there, b_address)):
        run("ip", "-n", host.name, "address", "add", address, "dev", name)
        run("ip", "-n", host.name, "link", "set", name, "up")


@contextlib.contextmanager
def hosts(*names: str) -> Iterator[list[Host]]:
    with contextlib.ExitStack() as stack:
        made = []
        for name in names:
            made.append(Host(name))
            stack.callback(made[-1].end)
        yield made


def ask(address: str, port: int, *, kind: int, seconds: float = _ANSWER_SECONDS) -> str:
    """Who the other side says this is; "" where no answer comes for so long."""
    deadline = time.monotonic() + seconds
    while (left := deadline - time.monotonic()) > 0:
        with socket.socket(socket.AF_INET, kind) as one:
            # On a busy machine a first packet may be lost, of which only TCP takes care itself.
            one.settimeout(min(left, 0.5) if kind == socket.SOCK_DGRAM else left)
            try:
                one.connect((address, port))
                one.send(b"?")
                if answer := one.recv(100):
                    return answer.decode()
            except TimeoutError:
                continue
            except OSError:
                # Refused at once.
                time.sleep(0.02)
    return ""


def _echo_packets(one: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while True:
            _, asker = one.recvfrom(100)
            if asker is None:
                return
            one.sendto(asker[0].encode(), asker)


def _echo_connections(one: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while True:
            connection, (address, _) = one.accept()
            with connection:
                connection.sendall(address.encode())


def sent_bytes(a: Sandbox, b: Sandbox, address: str) -> int:
    """How many of a mebibyte arrive."""
    listener = run_inside(b.path, lambda: socket.create_server(("0.0.0.0", 9000)))
    sender = run_inside(a.path, lambda: socket.create_connection((address, 9000), timeout=TIMEOUT_SECONDS))
    with listener, sender, listener.accept()[0] as receiver, ThreadPoolExecutor(1) as thread:
        receiver.settimeout(TIMEOUT_SECONDS)
        sending = thread.submit(send_all, sender, bytes(1 << 20))
        count = 0
        while piece := receiver.recv(1 << 16):
            count += len(piece)
        sending.result()
        return count


def send_all(sender: socket.socket, data: bytes) -> None:
    sender.sendall(data)
    sender.shutdown(socket.SHUT_WR)


@contextmanager
def wire(host: Host, device: str) -> Iterator[set[tuple[str, str, int]]]:
    """When the block has ended: source, destination and destination port of the device's IP packets."""
    seen: set[tuple[str, str, int]] = set()
    every_protocol = socket.htons(3)
    with run_inside(
        host.path, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, every_protocol)
    ) as tap:
        tap.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        tap.setblocking(False)
        yield seen
        while True:
            try:
                packet, (name, protocol, *_) = tap.recvfrom(24)
            except BlockingIOError:
                return
            if name == device and protocol == 0x800:
                ends = str(IPv4Address(packet[12:16])), str(IPv4Address(packet[16:20]))
                seen.add((*ends, int.from_bytes(packet[22:24])))
