"""Holds a virtual address, as a process: `python -m ...machine CONFIG NODE INTERFACE ADDRESS [COMMAND]`."""

from __future__ import annotations

import sys

from h9s.client import Client, EventRecorder
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.programs.daemon import run_daemon
from h9s.virtual_ip.address_command import AddressCommand
from h9s.virtual_ip.interface import KernelInterface
from h9s.virtual_ip.virtual_addresses import VirtualAddresses


async def main() -> None:
    file, node_name, interface, vip, *programs = sys.argv[1:]
    config, clock = ClientConfig.load(file), SystemClock()
    async with Client(config, clock=clock, rng=system_random()) as client:
        recorder, command = EventRecorder(client, "test"), None
        if programs:
            command = AddressCommand(programs[0], node_name=node_name, recorder=recorder, report=print)
        await VirtualAddresses(
            client,
            node_name=node_name,
            interface=KernelInterface(interface, clock=clock),
            recorder=recorder,
            clock=clock,
            vip=vip,
            api_server=config.servers[0],
            command=command,
        ).run()


if __name__ == "__main__":
    run_daemon(main, name="machine")
