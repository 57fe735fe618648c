"""Free ports for clusters and servers that have to know theirs before they listen."""

from __future__ import annotations

import os
import random
import socket

from h9s.errors import UsageError
from h9s.local_cluster.layout import HOST

#: This range is below the node ports of Services and the kernel's ephemeral ports. It is no wider, because
#: clusters whose base ports differ by 10,000 or more may get the same pod addresses.
PORTS = range(15_000, 25_000)
#: This variable restricts a process and its children to a part of `PORTS`, given as "FIRST-LAST". Processes
#: that look for ports at the same time then cannot choose the same ones.
PORTS_VARIABLE = "H9S_TEST_PORTS"


def find_base_port(*, workers: int, rng: random.Random) -> int:
    """Return a base port above which all ports that a cluster takes are free. Raises UsageError if there is
    none."""
    first, last = own_ports()
    # The first howbelet's port is 60 above the base port, and each worker takes ten more.
    count = 60 + 10 * workers
    for _ in range(200):
        base = rng.randrange(first, last - count, 10)
        if all(is_free(base + offset) for offset in range(count)):
            return base
    raise UsageError(f"no {count} free ports in a row between {first} and {last}")


def own_ports() -> tuple[int, int]:
    """Return the first port that this process may take, and the one after the last."""
    first, _, last = os.environ.get(PORTS_VARIABLE, f"{PORTS.start}-{PORTS.stop}").partition("-")
    return int(first), int(last)


def is_free(port: int) -> bool:
    """Return whether a server can listen on the port of loopback."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True
