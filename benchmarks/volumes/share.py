"""h9s' own share of a failover, on three servers at full speed. Their volumes are only records."""

from __future__ import annotations

import asyncio
import sys
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from benchmarks.report import Result
from benchmarks.volumes.faults import REST_SECONDS, results_of
from benchmarks.volumes.records import await_objects
from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import PORTS, api_addresses
from cluster.lab.lifecycle import LabOptions, open_lab_client, temporary_laboratory
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, StorageClass
from h9s.api.volumes import replication
from h9s.client import operations
from h9s.client.batching import BatchingClient
from h9s.client.client import Client
from h9s.client.connection.grpc_transport import PATIENT_OPTIONS, GrpcTransport
from h9s.client.informer import Informer
from h9s.clock import SystemClock, system_random
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.controllers.manager import COMPONENT
from h9s.controllers.volumes import new_replicated_volumes
from h9s.kubelet.replication import handler
from h9s.kubelet.replication.fencing import Arbiter
from h9s.kubelet.replication.observed import Device
from h9s.machine_parts.layout import HOWBELET
from h9s.machine_parts.probes import await_leader, missing_from_control_plane, missing_nodes
from h9s.programs.progress import NoProgress

_CLOCK = SystemClock()
_TIMEOUT = 90.0
#: After so long DRBD calls the handler.
_NOTICED_SECONDS = 3.0
_FROZEN = Device("WFConnection", is_primary=True, disk=replication.UP_TO_DATE, is_frozen=True)


async def measure_share(rounds: int) -> list[Result]:
    """Cut the power of a host that has one volume's primary and another's second copy."""
    seconds, ports = defaultdict(list), iter(replication.PORTS)
    async with temporary_laboratory(LabOptions(), progress=NoProgress()) as lab:
        waiting = [True, False] * rounds
        while waiting:
            leads = waiting[-1]
            async with open_lab_client(lab) as client:
                leader = await _gather_leaders(lab, client)
                other, survivor = sorted(set(lab.topology.hosts) - {leader})
                lost = leader if leads else other
                moved = await _plant(client, next(ports), lost, survivor)
                frozen = await _plant(client, next(ports), survivor, lost)
            async with (
                _client_of(lab, survivor, survivor) as observer,
                _client_of(lab, survivor, lost) as own,
            ):
                await asyncio.sleep(REST_SECONDS)
                async with open_lab_client(lab) as client:
                    if await _leaders(lab, client) != (leader, leader):
                        print("a leader has changed without a fault: the round begins again", file=sys.stderr)
                        continue
                waiting.pop()
                ordered, fenced, _ = await asyncio.gather(
                    _until_successor(observer, moved),
                    _fence(own, frozen),
                    asyncio.to_thread(lab.stop_host, lost),
                )
            case = f"full speed, the host leads {'Raft and controllers' if leads else 'nothing'}"
            seconds[f"{case}, until the order to promote"].append(ordered)
            seconds[f"{case}, the handler's commit"].append(fenced)
            lab.start_host(lost)
    return results_of(seconds, {})


async def _gather_leaders(lab: Laboratory, client: Client) -> str:
    """Wait for all hosts, and let the one with the active controllers lead Raft too. Returns its name."""
    servers, names = api_addresses(lab.topology), list(lab.topology.hosts)

    async def missing() -> str:
        return await missing_from_control_plane(client, servers) or await missing_nodes(client, names)

    await wait_until(missing, what="all hosts", timeout=_TIMEOUT)
    of_raft, of_controllers = await _leaders(lab, client)
    if of_raft != of_controllers:
        await client.members.transfer_leadership(lab.topology.host(of_controllers).replica_id)
    return of_controllers


async def _leaders(lab: Laboratory, client: Client) -> tuple[str, str]:
    """The hosts that lead Raft and the controllers."""
    (lease,) = await await_objects(client, Lease, lambda each: each.metadata.name == COMPONENT)
    replica = (await await_leader(client, api_addresses(lab.topology))).replica_id
    (host,) = (each for each in lab.topology.control_plane if each.replica_id == replica)
    return host.name, lease.spec.holder_identity.partition(".")[0]


async def _plant(client: Client, port: int, primary: str, peer: str) -> ReplicatedVolume:
    """Store a claim, its volume, and a record with two current copies."""
    name, claim = f"planted-{port}", PersistentVolumeClaim()
    claim.metadata.name, claim.metadata.namespace = name, "default"
    claim.spec.volume_name, claim.spec.storage_class_name = name, replication.CLASS
    claim.spec.access_modes.append("ReadWriteOnce")
    claim.spec.resources.requests["storage"] = "32Mi"
    claim, storage_class = await client.create(claim), await client.get(StorageClass, replication.CLASS)
    record = new_replicated_volumes.new_record(name, claim, storage_class, "")
    record.spec.port, status = port, record.status
    status.epoch, status.primary, status.link, status.formatted = 1, primary, replication.OPEN, True
    for node in (primary, peer):
        status.copies.add(
            node_name=node, id=node, state=replication.CURRENT, attachment=node
        ).report.attachment = node
    volume = new_replicated_volumes.new_volume(name, claim, storage_class, await client.get(Node, primary))
    await client.commit([operations.create(record), operations.create(volume)])
    return await client.update_status(record)


@asynccontextmanager
async def _client_of(lab: Laboratory, node: str, server: str) -> AsyncIterator[Client]:
    """A client like that of the node's howbelet, with a watch. It reads from this server until that fails."""
    config = ClientConfig.load(lab.layout.machine(node).client_config(HOWBELET))
    config = replace(config, servers=(f"{lab.topology.host(server).address}:{PORTS.api}",), path=None)
    transport = GrpcTransport(config, changed_options=PATIENT_OPTIONS)
    async with (
        BatchingClient(config, clock=_CLOCK, rng=system_random(), transport=transport) as client,
        asyncio.TaskGroup() as tasks,
    ):
        # From these it learns the other servers, and which one leads.
        await client.cluster_status()
        await client.commit([operations.check(Node, node, uid=(await client.get(Node, node)).metadata.uid)])
        watching = tasks.create_task(Informer(client, ReplicatedVolume).run())
        yield client
        watching.cancel()


async def _until_successor(client: Client, record: ReplicatedVolume) -> float:
    async def missing() -> str:
        found = await client.get(ReplicatedVolume, record.metadata.name, stale_ok=True)
        return "" if found.status.successor else "a successor"

    return await wait_until(missing, what=record.metadata.name, timeout=_TIMEOUT)


async def _fence(client: Client, record: ReplicatedVolume) -> float:
    name = record.metadata.name
    arbiter = Arbiter(client, record.status.primary, lambda: {name: (record.spec.port, _FROZEN)})

    async def missing() -> str:
        return "" if await arbiter.attempt([name]) == {name: handler.GRANTED} else "leave to go on"

    await asyncio.sleep(_NOTICED_SECONDS)
    return await wait_until(missing, what=name, timeout=_TIMEOUT, interval=0)
