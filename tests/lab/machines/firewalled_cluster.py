"""A cluster on bare hosts that have firewalls."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from tests.waiting import block_until, expiring

NODE_PORTS = {"h1": 30081, "h2": 30082}


class Cluster:
    """The hosts h1 and h2 with their firewalls, and a neighbour that tries to reach them."""

    def __init__(self, lab: BareLaboratory) -> None:
        self.lab = lab
        #: The firewalls' rules before h9s came.
        self.before: dict[str, str] = {}

    def run(self, name: str, command: str) -> str:
        return self.lab.run(name, "sh", "-ec", command, timeout=scaled(180))

    def is_open(self, name: str, port: int) -> bool:
        """Return whether the neighbour can connect to a port of a host."""
        with contextlib.suppress(MachineError):
            self.lab.neighbour.run(
                ["timeout", str(scaled(2)), "bash", "-c", f"</dev/tcp/{self.lab.address(name)}/{port}"]
            )
            return True
        return False

    def await_traffic(self) -> None:
        """Wait until each pod reaches the other by name, and the neighbour reaches it through the other's
        host."""
        for here, there in (("h1", "h2"), ("h2", "h1")):
            ask = f"howbectl exec web-{here} -- timeout {expiring(3)} wget -qO- web-{there}"
            url = f"http://{self.lab.address(here)}:{NODE_PORTS[there]}"
            until(lambda: self.run("h1", ask).strip() == there)  # noqa: B023
            curl = ["curl", "--noproxy", "*", f"-m{expiring(3)}", url]
            until(lambda: there in self.lab.neighbour.run(curl))  # noqa: B023

    def doctor(self, name: str) -> str:
        return self.run(name, "h9s doctor || true")


def until(condition: Callable[[], bool]) -> None:
    """Wait until a condition holds. A command that fails counts as a condition that does not hold yet."""

    def holds() -> bool:
        try:
            return condition()
        except MachineError as error:
            print(error)  # pytest shows it if the wait is in vain
            return False

    block_until(holds)
