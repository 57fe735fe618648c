"""All checks of `h9s doctor`. Connects only to machines that this one's own files name.

A `Check` takes a name, a summary such as "all can be read", and the findings. `files` is what was read from
this machine's files.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from h9s import __version__
from h9s._pb import core_pb2
from h9s.client.access.kubeconfig import LOCAL_API_HOST
from h9s.client.cluster.cluster_settings import read_cluster_settings, read_machine_reports
from h9s.client.retry import RetryPolicy
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.diagnosis.clocks import wrong_clocks
from h9s.diagnosis.verdict import Verdict, fault
from h9s.errors import H9sError
from h9s.local_cluster.layout import default_state_dir
from h9s.machine import clones
from h9s.machine.checks import control_plane
from h9s.machine.checks.address_command import address_command_findings
from h9s.machine.checks.addresses import left_behind, local_findings, separation
from h9s.machine.checks.certificates import (
    authority_findings,
    certificate_findings,
    client_certificates,
    replica_certificate,
)
from h9s.machine.checks.clocks import is_synchronized
from h9s.machine.checks.clones import clone_findings
from h9s.machine.checks.cluster_network import (
    ignored_settings,
    openness_findings,
    read_network,
    stranded_nodes,
    wireguard_findings,
)
from h9s.machine.checks.cluster_objects import object_checks
from h9s.machine.checks.connections import (
    OPEN,
    SILENT,
    PortAnswer,
    port_findings,
    tls_error,
    try_overlay,
    try_port,
)
from h9s.machine.checks.differences import difference_findings
from h9s.machine.checks.disks import disk_findings, measure_disk
from h9s.machine.checks.drill import drill_finding
from h9s.machine.checks.editors import editor_findings, read_access
from h9s.machine.checks.engine import ask_engine, engine_address, engine_findings
from h9s.machine.checks.finding import Check, has_fault
from h9s.machine.checks.firewall import examine_firewalls
from h9s.machine.checks.foreign_containers import foreign_container_checks
from h9s.machine.checks.kernel import kernel_findings, look_at_kernel
from h9s.machine.checks.local_hangs import cure, find_local_hangs
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.checks.memory_users import largest_outside_pods
from h9s.machine.checks.next_kernel import next_kernel_findings
from h9s.machine.checks.node_conditions import node_findings, old_node_findings
from h9s.machine.checks.own_paths import PathTrial, hears_nothing, own_fault, try_path
from h9s.machine.checks.pools import examine_pools, pool_findings, pool_summary
from h9s.machine.checks.preflight import ingress_findings
from h9s.machine.checks.python import check_python
from h9s.machine.checks.replica_data import read_replica_data, replica_data_findings
from h9s.machine.checks.supervised import hang_findings, last_lines, read_log, restarting, supervised_findings
from h9s.machine.checks.wrong_clocks import own_clock_fault, read_clocks
from h9s.machine.launchers import own_version
from h9s.machine.pace import slowness
from h9s.machine.server_calls import (
    ANSWER_SECONDS,
    ServerAnswer,
    ask_servers,
    client_configs,
    cluster_view,
    open_client,
    replacement,
)
from h9s.machine_parts.layout import APISERVER, GATEWAY, HOWBELET, MACHINE_CONTROLLER
from h9s.machine_parts.probes import missing_gateway
from h9s.network.local_address import is_local
from h9s.programs.hangs.records import HangRecords

#: The prefix of the names of the VXLAN devices that carry pod traffic between machines.
_OVERLAY_PREFIX = "h9v-"


@dataclass(frozen=True)
class Reached:
    """The answers of the servers.

    `silent` says, by address, why a server does not answer. `ports` are other ports of the other machines
    whose API answers. `hangs_here` says that this machine's apiserver accepts connections, but does not
    answer.
    """

    answers: Sequence[ServerAnswer]
    silent: Mapping[str, Verdict]
    ports: Sequence[PortAnswer]
    hangs_here: bool = False
    #: The API addresses of the servers whose processes have accepted a connection.
    connected: Collection[str] = ()
    #: The paths that lose packets, by the API address at their other end.
    bad_paths: Mapping[str, PathTrial] = field(default_factory=dict)
    #: The fault of this machine's own network, if that is why servers do not answer.
    own_fault: Verdict | None = None
    #: By API address: how many seconds the wrong clock of a server that does not answer is ahead.
    clocks: Mapping[str, float] = field(default_factory=dict)


async def examine(files: MachineFiles, *, clock: Clock) -> list[Check]:
    """Run all checks that make sense on this machine. Reading its keys needs root."""
    if refused := clones.refusal(files.layout, files.identity):
        # This machine is a clone. What the cluster says about its name would describe the original.
        return [Check("identity", "", (refused,))]
    if cut := await asyncio.to_thread(drill_finding):
        # The other checks would blame the network and the other machines.
        return [Check("drill", "", (cut,))]
    timeout = ANSWER_SECONDS * slowness()
    reached = await _reach(files, files.client, clock, timeout) if files.client else Reached([], {}, [])
    if files.client and (
        wrong := own_clock_fault(
            reached.answers, reached.clocks, authorities=files.client.ca, now=clock.wall()
        )
    ):
        # The other checks would blame the certificates and the servers.
        return [Check("clock", "", (wrong,))]
    checks = await asyncio.gather(
        _identity(files, clock),
        _address(files),
        asyncio.to_thread(_address_command, files),
        _processes(files, reached, clock),
        asyncio.to_thread(check_python, own_version()),
        _disk(files, clock),
        asyncio.to_thread(_pools, files),
        asyncio.to_thread(_certificates, files, clock.wall()),
        _kernel(files),
        _docker(files, clock),
        _cluster(files, reached, clock, timeout),
        _gateways(files, reached, timeout),
        asyncio.to_thread(_ingress, files),
        examine_firewalls(files),
    )
    if files.address and not await asyncio.to_thread(is_local, files.settings.address or files.address.ip):
        # This machine has lost its address. That alone makes these two checks fail, and their advice would
        # blame other machines.
        checks = [[each for each in found if each.name not in ("servers", "gateways")] for found in checks]
    step = "fix this file first, because the other checks cannot use it and may be wrong"
    errors = tuple(fault(error, step) for error in files.errors)
    return [Check("files", "all can be read", errors), *(check for found in checks for check in found)]


async def _identity(files: MachineFiles, clock: Clock) -> list[Check]:
    findings = await asyncio.to_thread(clone_findings, files, clock=clock)
    return [Check("identity", "", tuple(findings))] if findings else []


async def _address(files: MachineFiles) -> list[Check]:
    if (own := files.address) is None:
        return []
    summary = f"{own.ip}; before, it was {own.former}" if own.former else own.ip
    return [Check("address", summary, tuple(await asyncio.to_thread(local_findings, files, own)))]


def _address_command(files: MachineFiles) -> list[Check]:
    if not (program := files.settings.address_command):
        return []
    return [Check("floating", f"{program} has reported no failure", tuple(address_command_findings(files)))]


async def _processes(files: MachineFiles, reached: Reached, clock: Clock) -> list[Check]:
    if files.identity is None:
        return [Check("processes", "this machine is neither a server nor a worker yet", await _local_hangs())]
    state, now = files.supervisor, clock.wall()
    names = restarting(state, now=now) if state is not None else []
    logged = last_lines(await asyncio.to_thread(read_log), names) if names else {}
    running = ", ".join(one.name for one in state.components) if state is not None else ""
    findings = list(supervised_findings(state, now=now, logged=logged))
    hangs = HangRecords(files.layout.hangs).current(now) if state is not None else []
    findings += hang_findings(hangs)
    # The supervisor takes some seconds to notice a hang.
    if reached.hangs_here and all(hang.process != APISERVER for hang in hangs):
        cause = "this machine's apiserver is hung: it accepts connections, but does not respond"
        step = "wait, because h9s restarts it within a minute; if it does not, run `systemctl restart h9s`"
        findings.append(fault(cause, step))
    checks = [Check("processes", running, tuple(findings))]
    settings = files.apiserver
    if settings is not None and not files.runs_apiserver:
        data = await asyncio.to_thread(read_replica_data, settings)
        if data.last is None:
            summary = f"too large to check quickly: run `howbe-apiserver verify --config {settings.source}`"
        else:
            summary = "intact; the last log entry has term {} and index {}".format(*data.last)
        checks.append(Check("data", summary, tuple(replica_data_findings(data, settings))))
    return checks


async def _local_hangs() -> tuple[Verdict, ...]:
    names = await find_local_hangs(default_state_dir())
    return tuple(fault(f"{name} of the local cluster hangs or is frozen", cure(name)) for name in names)


async def _disk(files: MachineFiles, clock: Clock) -> list[Check]:
    folder = files.apiserver.data_dir if files.apiserver is not None else files.layout.state
    if not folder.exists():
        return []
    try:
        disk = await asyncio.to_thread(measure_disk, folder, clock=clock)
    except OSError as error:
        finding = fault(f"nothing can be written in {folder}: {error.strerror}", "check `dmesg` and `df`")
        return [Check("disk", "", (finding,))]
    reserve = files.apiserver.disk_reserve_bytes if files.apiserver is not None else 0
    summary = f"{disk.free_bytes / 2**30:.1f} GiB free, {disk.sync_seconds * 1000:.1f} ms for each write"
    return [Check("disk", summary, tuple(disk_findings(disk, reserve_bytes=reserve)))]


def _pools(files: MachineFiles) -> list[Check]:
    if files.identity is None or not files.settings.pools:
        return []
    found = examine_pools(files.settings.pools, files.identity.node_name, files.layout.data(HOWBELET))
    return [Check("pools", pool_summary(found), tuple(pool_findings(found)))]


def _certificates(files: MachineFiles, now: float) -> list[Check]:
    if files.client is None:
        return []
    try:
        certificates = [*client_certificates(client_configs(files.layout))]
        if files.apiserver is not None:
            certificates.append(replica_certificate(files.apiserver.pki))
    except H9sError as error:
        return [Check("certificates", "", (fault(error.message, "restore this file from a backup"),))]
    findings = [*authority_findings(files.client.ca, now=now)]
    for one in certificates:
        identity = files.layout.identity
        findings += certificate_findings(one, now=now, identity=identity, is_server=files.is_server)
    return [Check("certificates", f"{len(certificates)} checked", tuple(findings))]


async def _kernel(files: MachineFiles) -> list[Check]:
    kernel = await asyncio.to_thread(look_at_kernel, network=files.is_worker)
    connects_pods = files.settings.pod_network == "cluster"
    findings = list(kernel_findings(kernel, connects_pods=connects_pods))
    if files.is_worker:
        findings += await asyncio.to_thread(next_kernel_findings)
    return [Check("kernel", f"Linux {kernel.release}", tuple(findings))]


async def _docker(files: MachineFiles, clock: Clock) -> list[Check]:
    if not files.is_worker or files.settings.runtime != "docker":
        return []
    engine = await ask_engine(engine_address(), clock=clock)
    findings = engine_findings(engine, connects_pods=files.settings.pod_network == "cluster")
    summary = f"{engine.version}, cgroups v{engine.cgroup_version} by {engine.cgroup_driver}"
    return [Check("docker", summary, tuple(findings))]


def _ingress(files: MachineFiles) -> list[Check]:
    if not (files.is_worker and files.settings.ingress):
        return []
    return [Check("ingress", "no other program uses ports 80 and 443", tuple(ingress_findings(files.layout)))]


async def _cluster(files: MachineFiles, reached: Reached, clock: Clock, timeout: float) -> list[Check]:
    if files.client is None:
        return [
            Check("clock", "", tuple(control_plane.all_clock_findings([], is_synchronized=is_synchronized())))
        ]
    answers, view = reached.answers, cluster_view(reached.answers)
    clock_offsets = [answer.clock_ahead for answer in answers if answer.clock_ahead is not None]
    difference = (
        f"at most {max(map(abs, clock_offsets)):.1f} s off from the servers' clocks"
        if clock_offsets
        else "no server to compare with"
    )
    running = files.supervisor.version if files.supervisor is not None else ""
    versions = control_plane.version_findings(installed=__version__, running=running, answers=answers)
    servers = tuple(_server_findings(files, reached))
    # After a restore, the servers refuse the machines of the old cluster. Addresses are not the cause then.
    is_replaced = bool(replacement(answers))
    if (
        files.address
        and not is_replaced
        and reached.own_fault is None
        and (why := separation(files, files.address, answers, now=clock.wall()))
    ):
        # A fault of the addresses replaces the other findings, because their advice for servers that do not
        # answer would lead to a needless recovery.
        servers = (*servers, why) if why.is_warning else (why,)
    checks = [
        Check(
            "clock",
            difference,
            tuple(control_plane.all_clock_findings(answers, is_synchronized=is_synchronized())),
        ),
        Check("version", f"h9s {running or __version__}", tuple(versions)),
        Check("servers", view.summary(), servers),
    ]
    if reached.ports:
        hosts = ", ".join(sorted({port.host for port in reached.ports}))
        findings = tuple(finding for port in reached.ports for finding in port_findings(port))
        checks.append(Check("ports", f"those of {hosts} can be reached", findings))
    if files.apiserver is not None and view.leader is not None and reached.own_fault is None:
        replication = tuple(control_plane.replication_findings(view, files.apiserver.replica_id))
        # A replica that is down always lags, which needs no warning. But a fault is shown, because it says
        # that the replica was removed, which may be why it is down.
        if not _is_down_here(files, reached) or has_fault(replication):
            checks.append(Check("replication", "this server is up to date with the leader", replication))
    if not has_fault(servers):
        wrong = list(wrong_clocks(view.leader)) if view.leader is not None else []
        checks += await _node_and_network(files, files.client, clock, timeout, wrong)
    return checks


async def _node_and_network(
    files: MachineFiles, config: ClientConfig, clock: Clock, timeout: float, with_wrong_clock: Sequence[str]
) -> list[Check]:
    settings = files.settings
    name = files.identity.node_name if files.identity is not None else settings.node_name
    async with open_client(
        config, clock=clock, retry=RetryPolicy(deadline=8 * timeout), name="doctor"
    ) as client:
        try:
            nodes = (await client.list(core_pb2.Node)).items
            network = await read_network(client)
            objects = await object_checks(
                client, nodes, is_server=files.is_server, wrong_clocks=with_wrong_clock
            )
            own_pods = await client.list(core_pb2.Pod, field_selector=f"spec.nodeName={name}")
            shared = await read_cluster_settings(client)
            reports = await read_machine_reports(client, shared)
            access = await read_access(client) if files.is_server else None
        except H9sError as error:
            finding = fault(
                f"it cannot be read: {error.message}", "`howbectl cluster status` shows the servers"
            )
            return [Check("node", "", (finding,))]
    checks = []
    if files.is_worker:
        node = next((one for one in nodes if one.metadata.name == name), None)
        missing = fault(f"the cluster has no node {name}", "check the howbelet's log: `journalctl -u h9s`")
        findings = [missing] if node is None else await _node_findings(node, has_ingress=settings.ingress)
        checks.append(Check("node", f"{name} has no unhealthy conditions", tuple(findings)))
        checks += foreign_container_checks(own_pods.items)
    if network is not None:
        findings = [
            *wireguard_findings(network.transport, settings, is_worker=files.is_worker),
            *stranded_nodes(nodes, network.transport),
            *ignored_settings(settings.network, network),
            *openness_findings(network),
        ]
        trusted = ", ".join(network.trusted_networks) or "none"
        checks.append(
            Check("network", f"transport {network.transport}; trusted networks: {trusted}", tuple(findings))
        )
    if files.is_server and files.address and (lost := [*left_behind(files.address, nodes, now=clock.wall())]):
        checks.append(Check("address", "", tuple(lost)))
    if too_old := tuple(old_node_findings(nodes)):
        checks.append(Check("versions of nodes", "", too_old))
    checks += objects
    if reports:
        differences = tuple(difference_findings(reports, shared.spec.machine_defaults))
        checks.append(Check("settings", "no harmful differences between the machines", differences))
    if access is not None:
        checks.append(
            Check(
                "editors",
                "none of them is effectively root on the nodes",
                tuple(editor_findings(access, nodes)),
            )
        )
    return checks


async def _node_findings(node: core_pb2.Node, *, has_ingress: bool) -> list[Verdict]:
    is_outside_pods = any(each.details.outside_pods for each in node.status.conditions)
    users = await asyncio.to_thread(largest_outside_pods) if is_outside_pods else ""
    return list(node_findings(node, has_ingress=has_ingress, memory_users=users))


async def _gateways(files: MachineFiles, reached: Reached, timeout: float) -> list[Check]:
    # A machine with a bad network cannot tell anything from the answers of gateways.
    if files.client is None or files.supervisor is None or reached.own_fault is not None:
        return []
    ports = files.settings.ports
    wanted = {MACHINE_CONTROLLER: (LOCAL_API_HOST, ports.local_api)}
    if files.apiserver is not None:
        wanted[GATEWAY] = (_host(files.apiserver.api_address), ports.gateway)
    # Without a leader, no gateway can be ready. So if the servers have a fault, ask only whether it is alive.
    path = "/livez" if has_fault(_server_findings(files, reached)) else "/readyz"
    # The long timeout costs time only if the program is slow. If nothing listens, the port refuses at once.
    missing = await asyncio.gather(
        *(
            missing_gateway(*address, files.client.ca, path=path, timeout=4 * timeout)
            for address in wanted.values()
        )
    )
    findings = tuple(
        fault(f"kubectl needs {what}", f"check the log of the {component}: `journalctl --unit h9s`")
        for component, what in zip(wanted, missing, strict=True)
        if what
    )
    return [Check("gateways", f"kubectl reaches them at {ports.local_api_address}", findings)]


def _is_down_here(files: MachineFiles, reached: Reached) -> bool:
    """Return whether this machine's apiserver hangs, or has no process."""
    return reached.hangs_here or not files.runs_apiserver


def _server_findings(files: MachineFiles, reached: Reached) -> Iterator[Verdict]:
    if reason := replacement(reached.answers):
        yield fault(reason, "see docs/backups/restore-a-cluster.md#if-an-old-server-starts-again")
        return
    if reached.own_fault is not None:
        yield reached.own_fault
        return
    # If this machine's own apiserver is down, the check "processes" reports that. So it is left out here.
    own = files.apiserver
    stopped, name = (own.api_address, own.replica_id) if own and _is_down_here(files, reached) else ("", "")
    silent = {address: why for address, why in reached.silent.items() if address != stopped}
    view = cluster_view(reached.answers)
    yield from control_plane.server_findings(
        view,
        silent,
        failed_here=name,
        connected=reached.connected,
        clocks=reached.clocks,
        bad_paths=reached.bad_paths,
    )


async def _reach(files: MachineFiles, config: ClientConfig, clock: Clock, timeout: float) -> Reached:
    """Ask all servers for their status, and try their ports to find out why some do not answer."""
    own = files.apiserver.api_address if files.apiserver is not None else ""
    # At the virtual address, only the API answers.
    other_hosts = sorted({_host(address) for address in config.servers} - {_host(own), files.settings.vip})
    async with open_client(config, clock=clock, name="doctor") as client:
        answers, apis, ports = await asyncio.gather(
            ask_servers(client, timeout=timeout),
            asyncio.gather(
                *(try_port(*_split(one), "the API", timeout=ANSWER_SECONDS) for one in config.servers)
            ),
            _try_ports(files, other_hosts),
        )
        connected = {answer.address for answer in answers if client.is_connected(answer.address)}
    # One missed answer proves nothing about a server or a firewall, so the paths are tried more closely.
    trials: dict[str, PathTrial] = {}
    if any(answer.status is None for answer in answers) or any(map(_is_silent, ports)):
        trials = await _try_paths([one for one in config.servers if _host(one) in other_hosts], clock)
    bad_paths = {address: trial for address, trial in trials.items() if trial.is_bad}
    if cause := await _own_fault(files, list(trials.values()), clock):
        # All further tries would only wait for their timeouts.
        return Reached(answers, {}, [], own_fault=cause)
    live = {_host(answer.address) for answer in answers if answer.status is not None}
    live -= {trial.host for trial in bad_paths.values()}
    ports = await asyncio.gather(*(_try_again(port, clock) for port in ports if port.host in live))
    silent = {
        answer.address: control_plane.connection_finding(
            answer.error, port=api.result, tls=await _tls_error(api, config, timeout)
        )
        for answer, api in zip(answers, apis, strict=True)
        # Leave out a server that is connected but hangs, because `server_findings` already reports it.
        if answer.status is None and not (answer.has_timed_out and answer.address in connected)
        if answer.address not in bad_paths
    }
    hangs_here = any(
        answer.address == own and answer.has_timed_out and api.result == OPEN
        for answer, api in zip(answers, apis, strict=True)
    )
    # A server that rejects all certificates still accepts connections.
    listening = [answer for answer, api in zip(answers, apis, strict=True) if api.result == OPEN]
    clocks = await read_clocks(
        [answer for answer in listening if answer.address not in bad_paths],
        gateway_port=files.settings.ports.gateway,
        authorities=config.ca,
        clock=clock,
        timeout=timeout,
    )
    return Reached(answers, silent, ports, hangs_here, connected, clocks=clocks, bad_paths=bad_paths)


def _is_silent(port: PortAnswer) -> bool:
    return port.protocol == "TCP" and port.result == SILENT


async def _try_paths(addresses: Sequence[str], clock: Clock) -> dict[str, PathTrial]:
    tries = (asyncio.to_thread(try_path, *_split(one), clock=clock) for one in addresses)
    return dict(zip(addresses, await asyncio.gather(*tries), strict=True))


async def _try_again(port: PortAnswer, clock: Clock) -> PortAnswer:
    """Return a silent port as open if it answers any of many more connections."""
    if _is_silent(port) and (await asyncio.to_thread(try_path, port.host, port.port, clock=clock)).answered:
        return replace(port, result=OPEN)
    return port


async def _own_fault(files: MachineFiles, trials: Sequence[PathTrial], clock: Clock) -> Verdict | None:
    device = files.address.device if files.address is not None else ""
    is_alone = bool(device and trials) and not any(each.answered for each in trials)
    is_deaf = is_alone and await asyncio.to_thread(hears_nothing, device, clock=clock)
    node = files.identity.node_name if files.identity is not None and files.is_worker else ""
    return own_fault(trials, deaf_device=device if is_deaf else "", node=node)


async def _tls_error(api: PortAnswer, config: ClientConfig, timeout: float) -> str:
    if api.result != OPEN:
        return ""
    return await tls_error(api.host, api.port, authorities=config.ca, timeout=timeout)


async def _try_ports(files: MachineFiles, hosts: Iterable[str]) -> list[PortAnswer]:
    """Connect to the ports of other servers that this machine needs."""
    ports = files.settings.ports
    # Each entry has a port, its purpose, and whether a program has to listen there.
    wanted = [(ports.join, "joining machines", True), (ports.gateway, "kubectl", True)]
    if files.is_server:
        wanted.append((ports.peer, "other servers", True))
        # A server need not be a worker.
        wanted.append((ports.howbelet, "logs and the health of its node", False))
    tries: list[Awaitable[PortAnswer]] = [
        try_port(host, port, purpose, is_required=is_required, timeout=ANSWER_SECONDS)
        for host in hosts
        for port, purpose, is_required in wanted
    ]
    # The VXLAN port matters only if this machine has such a device.
    if any(name.startswith(_OVERLAY_PREFIX) for _, name in socket.if_nameindex()):
        tries += [asyncio.to_thread(try_overlay, host) for host in hosts]
    return await asyncio.gather(*tries)


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def _host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")
