"""Ports for servers of tests that have to be known before they listen."""

from __future__ import annotations

from h9s.clock import system_random
from h9s.local_cluster.ports import is_free, own_ports


class _FreePorts:
    """Goes through this process's ports from a random one on. So a port that was given out, but is not in use
    yet, is not given out again before all others were."""

    def __init__(self) -> None:
        self._first, self._end = own_ports()
        self._next = system_random().randrange(self._first, self._end)

    def take(self) -> int:
        for _ in range(self._first, self._end):
            port = self._next
            self._next = port + 1 if port + 1 < self._end else self._first
            if is_free(port):
                return port
        raise RuntimeError(f"no free port between {self._first} and {self._end}")


_ports = _FreePorts()


def free_ports(count: int) -> list[int]:
    """Some ports on loopback that nobody uses, different ones in each call. They are none of those that the
    kernel itself gives to connections and servers, and so might give away before they are taken."""
    return [_ports.take() for _ in range(count)]
