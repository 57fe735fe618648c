"""The program of every container in `compose.yaml`. It writes down what it sees, from its start to its end.

Its arguments are the service's name, and the names of the other services to look up and to call. The folder
/out gets `SERVICE.json` with the observations, and one line in `events` for each step in its life.
"""

from __future__ import annotations

import json
import os
import re
import resource
import signal
import socket
import stat
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

SERVICE, *PEERS = sys.argv[1:]
OUT = Path("/out")
PORT = 7000
#: Every mount point and file that the Compose file names, and those that Docker adds.
PATHS = (
    *("/data", "/shared", "/scratch", "/observer.py", "/run/secrets/token", "/etc/app.conf", "/dev/shm"),
    *("/", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/.dockerenv", "/dev/extra"),
    *("/etc/python3.11", "/etc/python3.11/sitecustomize.py"),
)
seen: dict[str, object] = {}


def note_event(text: str) -> None:
    with (OUT / "events").open("a") as events:
        events.write(f"{SERVICE} {text}\n")


def save() -> None:
    (OUT / f"{SERVICE}.new").write_text(json.dumps(seen))
    (OUT / f"{SERVICE}.new").rename(OUT / f"{SERVICE}.json")


def observe(key: str, look: Callable[..., object], *arguments: object) -> None:
    try:
        seen[key] = look(*arguments)
    except OSError as error:
        seen[key] = f"fails: {type(error).__name__}"


def read(path: str) -> str:
    return Path(path).read_text().strip()


def observe_variables() -> None:
    for name, value in os.environ.items():
        seen[f"variable {name}"] = value
    seen["variable HOSTNAME"] = os.environ.get("HOSTNAME") == socket.gethostname()


def observe_process() -> None:
    seen["process is number 1"] = os.getpid() == 1
    seen["process parent"] = os.getppid()
    observe("process 1", read, "/proc/1/comm")
    observe("process 1 has the log", lambda: os.readlink("/proc/1/fd/1") == os.readlink("/proc/self/fd/1"))
    observe("process 1 has the variables", lambda: "PATH=" in read("/proc/1/environ"))
    seen["process count"] = sum(name.isdecimal() and is_from_start(name) for name in os.listdir("/proc"))
    seen["process folder"] = os.getcwd()
    seen["process terminal"] = [os.isatty(each) for each in (0, 1, 2)]
    seen["process input"] = stat.filemode(os.fstat(0).st_mode)[0]
    seen["process processors"] = len(os.sched_getaffinity(0))
    observe("process OOM score", read, "/proc/self/oom_score_adj")
    status = dict(line.split(":", 1) for line in read("/proc/self/status").splitlines())
    for field in ("Uid", "Gid", "Groups", "Umask", "CapEff", "CapBnd", "NoNewPrivs", "Seccomp", "SigBlk"):
        seen[f"process {field}"] = status[field].split()
    for name in ("NOFILE", "NPROC", "CORE", "MEMLOCK", "STACK"):
        seen[f"limit {name}"] = resource.getrlimit(getattr(resource, f"RLIMIT_{name}"))
    for name, *files in (
        ("memory", "memory.max", "memory/memory.limit_in_bytes"),
        ("swap", "memory.swap.max", "memory/memory.memsw.limit_in_bytes"),
        ("processor time", "cpu.max", "cpu/cpu.cfs_quota_us"),
        ("processor weight", "cpu.weight", "cpu/cpu.shares"),
        ("processes", "pids.max", "pids/pids.max"),
    ):
        paths = (Path("/sys/fs/cgroup", each) for each in files)
        seen[f"limit {name}"] = [each.read_text().strip() for each in paths if each.exists()]


def is_from_start(process: str) -> bool:
    """Return whether the process is no health check: those start after this one."""
    return int(process) <= os.getpid()


def observe_mounts() -> None:
    for line in read("/proc/self/mountinfo").splitlines():
        _, _, _, _, path, options, *_ = line.split()
        seen[f"mount {path}"] = [each for each in options.split(",") if each in ("ro", "rw", "noexec")]
    for path in PATHS:
        if os.path.exists(path):
            found = os.lstat(path)
            seen[f"file {path}"] = f"{stat.filemode(found.st_mode)} {found.st_uid}:{found.st_gid}"
    for path in ("/dev/shm", "/scratch"):
        observe(f"size {path}", lambda path: os.statvfs(path).f_blocks, path)
    for path in ("/run/secrets/token", "/etc/app.conf"):
        observe(f"content {path}", read, path)


def own_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        # Connecting a UDP socket only looks up the route.
        probe.connect(("192.0.2.1", 9))
        return str(probe.getsockname()[0])


def ask_resolver(name: str, kind: socket.SocketKind) -> str:
    """Return the last address that 127.0.0.11 has for exactly this name, or ""."""
    labels = b"".join(bytes([len(each)]) + each.encode() for each in name.split("."))
    query = b"\0\1\1\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1"
    with socket.socket(type=kind) as resolver:
        resolver.connect(("127.0.0.11", 53))
        if kind == socket.SOCK_STREAM:
            resolver.sendall(len(query).to_bytes(2) + query)
            stream = resolver.makefile("rb")
            answer = stream.read(int.from_bytes(stream.read(2)))
        else:
            resolver.send(query)
            answer = resolver.recv(512)
    return socket.inet_ntoa(answer[-4:]) if answer[7] else ""


def call(name: str) -> dict[str, str]:
    """Return what the service behind a name says of itself and of this caller."""
    with socket.create_connection((name, PORT)) as connection:
        return dict(json.loads(connection.makefile().readline()))


def observe_own_names() -> None:
    hostname = socket.gethostname()
    # Without the key `hostname`, Docker takes the container's id, and h9s the service's name.
    is_chosen = not re.fullmatch(r"[0-9a-f]{12}|app|db|cache|migrate", hostname)
    seen["name of the host"] = hostname if is_chosen else "any"
    observe("name in /etc/hostname", lambda: read("/etc/hostname") == hostname)
    observe("name of the domain", read, "/proc/sys/kernel/domainname")
    observe("name of the host is its address", lambda: socket.gethostbyname(hostname) == own_address())
    observe("name of its address", lambda: socket.gethostbyaddr(own_address())[0].replace(hostname, "HOST"))
    observe("name of the service is its address", lambda: socket.gethostbyname(SERVICE) == own_address())
    for name in ("localhost", "printer"):
        if name in read("/etc/hosts"):
            observe(f"name {name}", socket.gethostbyname, name)
    for line in read("/etc/resolv.conf").splitlines():
        if line and not line.startswith("#"):
            seen[f"resolv.conf {line.split()[0]}"] = line.split()[1:]
    seen["address devices"] = sorted(name for _, name in socket.if_nameindex() if name in ("lo", "eth0"))
    for name in ("ipv4/ip_unprivileged_port_start", "ipv4/ping_group_range", "core/somaxconn"):
        observe(f"sysctl {name}", read, f"/proc/sys/net/{name}")


def observe_peer(name: str) -> None:
    try:
        answer = call(name)
    except OSError as error:
        seen[f"peer {name}"] = f"fails: {type(error).__name__}"
        return
    address = socket.gethostbyname(name)
    seen[f"peer {name}"] = answer["service"]
    seen[f"peer {name} sees the caller's address"] = answer["caller"] == own_address()
    seen[f"peer {name} has the address of its name"] = answer["address"] == address
    for protocol, kind in (("UDP", socket.SOCK_DGRAM), ("TCP", socket.SOCK_STREAM)):
        observe(f"peer {name} by {protocol}", lambda kind: ask_resolver(name, kind) == address, kind)
    observe(f"peer {name} has a name for its address", lambda: leads_back(answer["address"]))


def leads_back(address: str) -> bool:
    return socket.gethostbyname(socket.gethostbyaddr(address)[0]) == address


def serve(listener: socket.socket) -> None:
    while True:
        connection, (caller, _) = listener.accept()
        with connection:
            answer = {"service": SERVICE, "caller": caller, "address": connection.getsockname()[0]}
            connection.sendall(json.dumps(answer).encode() + b"\n")


def end(number: int, _frame: object) -> None:
    """Stop as an application does that writes its last data to its database."""
    note_event("is told to stop")
    seen["stop signal"] = signal.Signals(number).name
    began = time.monotonic()
    while "STUBBORN" in os.environ:
        seen["stop seconds until the kill"] = round(time.monotonic() - began)
        save()
        time.sleep(0.1)
    if "FLUSH_TO" in os.environ:
        time.sleep(2)
        observe("stop reaches the database", lambda: call(os.environ["FLUSH_TO"])["service"])
    save()
    note_event("ends")
    sys.exit(0)


def main() -> None:
    note_event("starts")
    for number in (signal.SIGTERM, signal.SIGUSR1, signal.SIGQUIT):
        signal.signal(number, end)
    observe_variables()
    observe_process()
    observe_mounts()
    observe_own_names()
    for name in PEERS:
        observe_peer(name)
    if "LISTEN" in os.environ:
        # A database takes a while until it answers.
        time.sleep(2)
        listener = socket.create_server(("", PORT))
        threading.Thread(target=serve, args=(listener,), daemon=True).start()
        note_event("listens")
    save()
    if "TASK" in os.environ:
        note_event("ends")
        return
    while True:
        signal.pause()


main()
