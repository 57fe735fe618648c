"""The hosts of a laboratory and the network between them, whatever runs on the hosts."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import ip_address, ip_network

from cluster.lab import links
from cluster.lab.engines import engine_address
from cluster.lab.layout import LabLayout
from cluster.lab.machines import COMMAND_SECONDS, Machine, remove_control_groups
from cluster.lab.settings import LabSettings
from cluster.lab.topology import ROUTER, SWITCH, Host, Topology


class Hosts(ABC):
    """Starts, stops and disconnects hosts, whichever process started them."""

    def __init__(self, layout: LabLayout, settings: LabSettings) -> None:
        self.layout = layout
        self.settings = settings
        self.topology: Topology = settings.topology(layout.number)
        self.switch = self._network_machine(SWITCH)
        self.router = self._network_machine(ROUTER)
        self._machines = {name: self._host_machine(name) for name in self.topology.hosts}

    @abstractmethod
    def start_host(self, name: str) -> None:
        """Start a host and what belongs on it, as far as it does not run."""

    @abstractmethod
    def describe(self, name: str) -> str:
        """Say what runs on a running host, in one line."""

    @abstractmethod
    def _with_environment(self, words: Sequence[str]) -> list[str]:
        """Return a command line that sets the environment of the hosts, then runs `words`."""

    def machine(self, name: str) -> Machine:
        """Return the machine of a host. Raises UsageError if there is no such host."""
        return self._machines[self.topology.host(name).name]

    def host(self, name: str) -> Host:
        """Return a host with its present address, which may differ from that in the topology."""
        host, file = self.topology.host(name), self.layout.address_file(name)
        if not file.exists():
            return host
        address = file.read_text()
        far = ip_address(address) in ip_network(self.topology.far_subnet)
        return replace(host, address=address, gateway=self.topology.router(far=far), far=far)

    def change_address(self, name: str, address: str) -> None:
        """Give a host another address, as a DHCP server does; it keeps that after a restart. For an address
        of the other subnet, the host is plugged in there. Its name still resolves to its first address."""
        before = self.host(name)
        self.layout.address_file(name).write_text(address)
        self._machines[name] = self._host_machine(name)
        if self.is_running(name):
            links.move_host(before, self.host(name), self.switch, self.machine(name))

    def is_running(self, name: str) -> bool:
        """Return whether a host runs."""
        return self.machine(name).record() is not None

    def engine_address(self, name: str) -> str:
        """Return the address of a running host's engine."""
        return engine_address(self.machine(name))

    def start_network(self) -> bool:
        """Start the switch, the router and the link to this machine; return whether they were stopped."""
        if self.switch.start():
            links.set_up_switch(self.switch)
            self.router.stop()
        if not self.router.start():
            return False
        links.connect_router(self.topology, self.switch, self.router)
        links.connect_this_machine(self.topology, self.switch)
        return True

    def start_machine(self, name: str) -> bool:
        """Start a host with only its link; return whether it was stopped."""
        host = self.host(name)
        if not self.machine(name).start():
            return False
        links.connect_host(host, self.switch, self.machine(name))
        return True

    def start_hosts(self, names: Sequence[str]) -> None:
        """Start several hosts at the same time."""
        with ThreadPoolExecutor(len(names) or 1) as pool:
            list(pool.map(self.start_host, names))

    def stop_host(self, name: str) -> bool:
        """Stop everything on a host at once, as a power loss does; return whether it ran. Its peers hear
        nothing of it. Its disk stays."""
        host, has_switch = self.topology.host(name), self.switch.record() is not None
        if has_switch:
            # The kernel closes the connections of processes that end, and would tell their peers.
            links.silence_host(host, self.switch)
        ran = self.machine(name).stop()
        if has_switch:
            links.disconnect_host(host, self.switch)
        remove_control_groups(f"{self.topology.cgroup}/{name}")
        return ran

    def cut(self, name: str, direction: links.Cut = links.Cut.BOTH, *, match: str = "") -> None:
        """Drop what a host sends, what is sent to it, or both. Its link seems to be up.

        With `match`, an expression of nftables, only the frames that match it are dropped.
        """
        links.cut(self.topology.host(name), self.switch, direction, match)

    def mend(self, name: str) -> None:
        """Undo `cut`."""
        links.mend(self.topology.host(name), self.switch)

    def command(self, name: str, words: Sequence[str]) -> list[str]:
        """Return the command line that runs a command on a host, in the foreground and with the hosts'
        environment."""
        return self.machine(name).inside(self._with_environment(words))

    def run(self, name: str, *words: str, text: str = "", timeout: float = COMMAND_SECONDS) -> str:
        """Run a command on a host and return its output. Raises MachineError if it fails."""
        return self.machine(name).run(self._with_environment(words), text=text, timeout=timeout)

    def stop_everything(self) -> None:
        """Stop all hosts and links at once; the disks stay."""
        machines = (*self._machines.values(), self.router, self.switch)
        for machine in machines:
            machine.kill()
        for machine in machines:
            machine.stop()
        links.disconnect_this_machine(self.topology)
        remove_control_groups(self.topology.cgroup)

    def _host_machine(self, name: str) -> Machine:
        return self._network_machine(name)

    def _network_machine(self, name: str) -> Machine:
        return Machine(
            name=name,
            state_dir=self.layout.state_dir,
            record_file=self.layout.record_file(name),
            log=self.layout.log_file(name),
            etc=self.layout.etc_dir,
        )
