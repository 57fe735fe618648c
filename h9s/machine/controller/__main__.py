"""The machine controller, a component of every machine.

It is a set of independent tasks. On every machine, they watch the supervisor, forward the local API port,
hold virtual addresses, keep the firewall current, and take part in upgrades, reboots and shutdowns. A server
also keeps its client files current, coordinates Maintenances, and saves state snapshots.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from dataclasses import replace
from functools import partial

import click

from h9s._pb.cluster_pb2 import Replica
from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.cluster.gateways import GatewayWatch
from h9s.client.daemons.configuration import load_checked
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.clock import SystemClock, system_random
from h9s.errors import H9sError, UsageError
from h9s.ingress.acme.permission import allow_acme
from h9s.machine.controller.admin_config import AdminConfigUpdater
from h9s.machine.controller.firewall_updater import FirewallUpdater
from h9s.machine.controller.gateway_updater import GatewayUpdater
from h9s.machine.controller.hang_report import HangReport
from h9s.machine.controller.server_search import ServerSearch
from h9s.machine.controller.settings_report import report_settings
from h9s.machine.controller.shutdown import hand_over_at_shutdown
from h9s.machine.controller.supervisor_watch import watch_supervisor
from h9s.machine.default_storage import apply_once
from h9s.machine.firewall.commands import installed_firewalls, this_machine
from h9s.machine.gateway_files import GatewayFiles
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.ingress_ports import give_up_ports
from h9s.machine.joining.addresses import gateways_from_here, joined_apis
from h9s.machine.launchers import own_version
from h9s.machine.maintenance.coordinator import Coordinator
from h9s.machine.maintenance.measurement import Measurement, send_probe
from h9s.machine.maintenance.participant import Participant
from h9s.machine.maintenance.system import System
from h9s.machine.repair import repair_when_needed
from h9s.machine.state_snapshots.schedule import ScheduledStateSnapshots
from h9s.machine.supervisor.watchdog import WATCHDOG
from h9s.machine.upgrade.previous_release import OrderWatch
from h9s.machine.upgrade.process import UpgradeProcess
from h9s.machine_parts.layout import HOWBELET, INGRESS, MACHINE_CONTROLLER, Layout
from h9s.machine_parts.settings import MachineSettings, load_settings
from h9s.monitoring.metrics import serve_metrics
from h9s.programs.daemon import raise_file_limit, run_daemon
from h9s.programs.hangs.pulse import SUPERVISION
from h9s.programs.hangs.records import HangRecords
from h9s.proxy.local_api import LocalApi
from h9s.syntax.addresses import format_address
from h9s.virtual_ip.address_check import interface_of
from h9s.virtual_ip.address_command import AddressCommand, failures_file
from h9s.virtual_ip.better_holders import why_others_serve_better
from h9s.virtual_ip.interface import KernelInterface
from h9s.virtual_ip.virtual_addresses import VirtualAddresses

logger = logging.getLogger(MACHINE_CONTROLLER)


@click.command()
@click.option("--address", required=True, help="The machine's own IP address.")
@click.option("--metrics-address", default="", help="The address to serve /metrics on, as HOST:PORT.")
def main(address: str, metrics_address: str) -> None:
    """Run the machine controller, which manages this machine's part in the cluster."""
    layout = Layout()
    settings = load_settings(layout.configuration)
    try:
        # This must come before the event loop starts, because `interface_of` runs a loop of its own.
        interface = settings.interface or interface_of(address)
    except H9sError as error:
        raise click.ClickException(error.message) from error
    run_daemon(
        partial(_serve, layout, settings, address, interface, metrics_address), name=MACHINE_CONTROLLER
    )


async def _serve(
    layout: Layout, settings: MachineSettings, address: str, interface: str, metrics_address: str
) -> None:
    identity = MachineIdentity.load(layout.identity)
    assert identity is not None, "the supervisor starts no components before"
    settings = replace(settings, node_name=identity.node_name)
    serve_metrics(metrics_address)
    raise_file_limit()
    is_server = identity.role == SERVER
    path = layout.client_config(MACHINE_CONTROLLER if is_server else HOWBELET)
    own_server = format_address(address, settings.ports.api) if is_server else ""
    clock = SystemClock()
    rng = system_random()
    async with (
        Client(load_checked(path), clock=clock, rng=rng, name=MACHINE_CONTROLLER) as client,
        asyncio.TaskGroup() as group,
    ):
        group.create_task(CertificateRenewal(path, client).run(), name="certificate")
        recorder = EventRecorder(client, MACHINE_CONTROLLER, host=identity.node_name)
        group.create_task(recorder.run(), name="events")
        # The supervisor sets `SUPERVISION` in the processes that it forks. In any other process it is None.
        supervision = SUPERVISION.get()
        if supervision is not None:
            watching = watch_supervisor(supervision, WATCHDOG.get(), pid=os.getppid(), clock=clock)
            group.create_task(watching, name="supervisor")
        if supervision is not None and supervision.has_node:
            hangs = HangReport(client, supervision.records, node_name=identity.node_name, recorder=recorder)
            group.create_task(hangs.run(), name="hangs")
        # Forward the local API port to the gateways. In a local cluster, howbe-proxy does that, but a server
        # without pods runs no proxy.
        gateway = (address, settings.ports.gateway)
        local_api = LocalApi(settings.ports.local_api, own=[gateway] if is_server else [], rng=rng)
        reached = partial(gateways_from_here, servers=client.config.servers, join=settings.join)
        gateways = GatewayWatch(client, on_change=lambda listed: local_api.set_gateways(reached(listed)))
        group.create_task(local_api.run(), name="local-api")
        group.create_task(gateways.run(), name="gateways")
        server_nodes = Informer(client, Node, label_selector=SERVER_LABEL)
        if is_server and settings.vip and settings.worker:
            group.create_task(server_nodes.run(), name="nodes of servers")
        virtual_addresses = VirtualAddresses(
            client,
            node_name=identity.node_name,
            interface=KernelInterface(interface, clock=clock),
            recorder=recorder,
            clock=clock,
            vip=settings.vip if is_server else "",
            api_server=own_server,
            why_prefer_others=partial(_why_prefer_others, gateway, gateways, server_nodes, settings, layout),
            command=_address_command(settings, layout, recorder),
        )
        group.create_task(virtual_addresses.run(), name="virtual-addresses")
        handover = hand_over_at_shutdown(
            client,
            virtual_addresses,
            layout,
            own_server=own_server,
            has_other_gateway=lambda: any(each != gateway for each in gateways.ready()),
            on_done=partial(os.kill, os.getppid(), signal.SIGUSR1),
        )
        group.create_task(handover, name="shutdown")
        upgrade = UpgradeProcess(layout)
        orders = OrderWatch(
            client, machine=identity.node_name, is_server=is_server, process=upgrade, run=layout.run
        )
        group.create_task(orders.run(), name="orders of 0.4.0")
        maintenances = Informer(client, Maintenance)
        participant = Participant(
            client,
            maintenances,
            machine=identity.node_name,
            system=System(settings, layout, virtual_addresses, interface=interface, is_server=is_server),
            upgrade=upgrade,
            measure=partial(Measurement, client, send=partial(send_probe, node_port=settings.ports.howbelet)),
        )
        group.create_task(maintenances.run(), name="maintenances")
        group.create_task(participant.run(), name="reboots, drills and upgrades")
        group.create_task(report_settings(client, identity, settings, layout), name="settings")
        if not settings.ingress or (is_server and not settings.worker):
            group.create_task(give_up_ports(client, identity.node_name, layout), name="ingress ports")
        if installed := own_version():
            group.create_task(repair_when_needed(installed), name="python")
        if settings.manage_firewall:
            machine = partial(this_machine, identity, settings)
            firewall = FirewallUpdater(
                client, layout, machine=machine, installed=installed_firewalls, own_server=own_server
            )
            group.create_task(firewall.run(), name="firewall")
        if is_server:
            peer = format_address(address, settings.ports.peer)
            own = Replica(id=identity.replica_id, api_address=own_server, peer_address=peer)
            search = ServerSearch(client, own, seeds=partial(_present_seeds, layout))
            group.create_task(search.run(), name="search")
            group.create_task(
                Coordinator(client, maintenances, api_server=own_server).run(), name="coordinator"
            )
            admin_config = AdminConfigUpdater(client, layout.admin_config, virtual_address=_api_at(settings))
            group.create_task(admin_config.run(), name="admin-config")
            updater = GatewayUpdater(client, GatewayFiles(settings, layout), address=address)
            group.create_task(updater.run(), name="gateway-files")
            snapshots = ScheduledStateSnapshots(
                client, settings=settings.state_snapshots, layout=layout, clock=clock, rng=rng
            )
            group.create_task(snapshots.run(), name="state snapshots")
            group.create_task(apply_once(client, settings.default_storage, layout), name="default-storage")
            # Nodes order certificates only if the cluster allows it. A server with --acme-email turns that
            # on, unless an administrator has decided.
            if settings.acme.email:
                group.create_task(allow_acme(client), name="acme")


def _address_command(
    settings: MachineSettings, layout: Layout, recorder: EventRecorder
) -> AddressCommand | None:
    if not settings.address_command:
        return None
    # The file is small, and in memory like all of /run, so writing it does not hold up the event loop.
    report = partial(failures_file(layout.address_failures).try_save, what="the address command's failures")
    return AddressCommand(
        settings.address_command, node_name=settings.node_name, recorder=recorder, report=report
    )


def _why_prefer_others(
    gateway: tuple[str, int],
    gateways: GatewayWatch,
    server_nodes: Informer[Node],
    settings: MachineSettings,
    layout: Layout,
) -> str:
    """Return why another server should hold the control plane's virtual address, or ""."""
    ready = gateways.ready()
    if ready and gateway not in ready:
        return "this server's gateway is not ready, but another one is"
    return why_others_serve_better(
        settings.node_name,
        list(server_nodes.items()),
        ready_gateways={host for host, _ in ready},
        has_ingress=settings.ingress,
        is_haproxy_serving=partial(_is_haproxy_serving, layout),
    )


def _is_haproxy_serving(layout: Layout) -> bool:
    # These are imported here, because machines without an Ingress load this module too.
    from h9s.ingress.haproxy import running_haproxies
    from h9s.ingress.haproxy_watch import HAPROXY

    is_running = bool(running_haproxies(layout.data(INGRESS)))
    return is_running and not HangRecords(layout.hangs).stands_still(HAPROXY)


def _present_seeds(layout: Layout) -> list[str]:
    """Return the API addresses of the servers of `--join`. The file is read again, so that a new `--join`
    needs no restart."""
    try:
        return joined_apis(load_settings(layout.configuration))
    except UsageError as error:
        logger.warning("cannot look for the servers of --join: %s", error.message)
        return []


def _api_at(settings: MachineSettings) -> str:
    """Return where the API answers at the virtual address; "" if there is none."""
    return f"{settings.vip}:{settings.ports.api}" if settings.vip else ""


if __name__ == "__main__":
    main()
