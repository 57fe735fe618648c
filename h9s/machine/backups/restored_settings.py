"""Writes a restored cluster's first server with the backup's settings, and says which ones are left out."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import cast

import click
import yaml

from h9s._pb.cluster_settings_pb2 import ClusterSettings, FormerNode, MachineDefaults, MachineReport
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api import conditions
from h9s.api.cluster.cluster_settings import NAME, machine_reports
from h9s.api.cluster.components import CONTROL_PLANE_LABEL, INGRESS_CONTROLLER_READY
from h9s.api.ingress.ingress_classes import DEFAULT_CLASS, announced_classes
from h9s.api.kinds import M, kind_of
from h9s.api.machines.machine_defaults import ACME_FIELDS, as_options, replaced
from h9s.api.manifests import json_mapping
from h9s.api.network.services import load_balancer_address
from h9s.api.network.virtual_ips import LEASE_PREFIX, held_addresses
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.apiserver.commit.object_metadata import new_uid
from h9s.backups.new_cluster import with_objects
from h9s.client.election import NAMESPACE
from h9s.clock import Clock
from h9s.machine.checks.preflight import vip_error
from h9s.machine.identity import SERVER
from h9s.machine.joining.addresses import find_address
from h9s.machine.joining.defaults import take_defaults, warn
from h9s.machine.joining.server_files import Cluster, ServerFiles
from h9s.machine.own_settings import server_report, shared_settings
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.store.keyspace import KeyspaceView
from h9s.store.snapshot import StateSnapshot
from h9s.syntax.addresses import is_ip
from h9s.syntax.control_characters import printable

#: These describe the lost machine. The new one sets them itself.
_AUTOMATIC_LABELS = frozenset(
    {SERVER_LABEL, "kubernetes.io/hostname"}
    | {f"{prefix}kubernetes.io/{name}" for prefix in ("", "beta.") for name in ("os", "arch")}
)


def write_restored_server(
    cluster: Cluster,
    settings: MachineSettings,
    layout: Layout,
    *,
    saved: StateSnapshot,
    state: StateSnapshot,
    clock: Clock,
    rng: random.Random,
) -> None:
    """Write everything but the machine's identity.

    `saved` is the state as the backup has it. `state` is what the new cluster begins with: either the same,
    or `saved` without the old machines.

    Blocks, and must not run in an event loop's thread. Raises UsageError.
    """
    address = find_address(settings)
    nodes = _all(Node, saved)
    # config.yaml may come from a server that had joined. Drop its `join`, because this server founds the
    # cluster: unlike a joining one, it must not find its virtual address in use.
    founder = replace(settings, join=(), address=address)
    old = next(iter(_all(ClusterSettings, saved)), ClusterSettings())
    has_defaults = old.spec.HasField("machine_defaults")
    defaults = old.spec.machine_defaults if has_defaults else _older_defaults(saved, settings)
    taken = take_defaults(defaults, founder, layout, role=SERVER)

    new = ClusterSettings(metadata=old.metadata, spec=old.spec)
    if not new.metadata.uid:
        new.metadata.name, new.metadata.uid, new.metadata.generation = NAME, new_uid(rng), 1
        new.metadata.creation_timestamp.seconds = int(clock.wall())
    new.spec.machine_defaults.CopyFrom(_new_defaults(defaults, taken, settings))
    # Mark the field as present even if it is empty, because joining machines wait until it is.
    new.spec.machine_defaults.SetInParent()
    # A state snapshot is restored with its Nodes. A backup is restored without them, so they count as lost.
    lost = [] if _all(Node, state) else nodes
    new.status.former_nodes.extend(_former_nodes(old, lost, settings))
    ingresses = [each for each in _all(Ingress, state) if each.status.load_balancer.ingress]
    for ingress in ingresses:
        # Whoever serves it from now on writes its address again.
        ingress.status.ClearField("load_balancer")
    files = ServerFiles.of(cluster, settings, layout, address, clock=clock)
    files.write(state=with_objects(state, [new, *ingresses]))

    for former in new.status.former_nodes:
        labels = " ".join(f"{key}={value}" for key, value in sorted(former.labels.items()))
        click.echo(f"a machine with the node name {former.name} gets these labels back: {labels}")
    reports = machine_reports(old, lost, members={each.name for each in old.status.servers})
    for text in _left_out(reports, lost, defaults, server_report(settings, layout)):
        warn(printable(f"skipped {text}"))
    for each, service in _balancer_addresses(saved).items():
        if problem := vip_error(replace(founder, vip=each), address):
            warn(f"this server cannot hold the address of the Service {service}: {problem}")


def _all(cls: type[M], state: StateSnapshot) -> list[M]:
    """Return all objects of a kind in the state."""
    stored = KeyspaceView(state.groups, revision=state.revision).scan(kind_of(cls).key_prefix)
    return [cast("M", cls.FromString(each.value)) for each in stored]


def _balancer_addresses(saved: StateSnapshot) -> dict[str, str]:
    """Return the virtual addresses that Services have from a pool, with the Services' names. The status of
    any other load balancer lists the servers' virtual address, which is not its own."""
    leased = _leased_addresses(saved)
    return {
        address: f"{service.metadata.namespace}/{service.metadata.name}"
        for network in _all(ClusterNetwork, saved)
        for service in _all(Service, saved)
        if (address := load_balancer_address(service, network)) in leased
    }


def _leased_addresses(saved: StateSnapshot) -> dict[str, bool]:
    """Return the virtual addresses that have a Lease, and whether a machine held each one."""
    leases = [each for each in _all(Lease, saved) if each.metadata.namespace == NAMESPACE]
    held = held_addresses(leases)
    names = (each.metadata.name for each in leases if each.metadata.name.startswith(LEASE_PREFIX))
    return {it: it in held for name in names if is_ip(it := name.removeprefix(LEASE_PREFIX))}


def _older_defaults(saved: StateSnapshot, settings: MachineSettings) -> MachineDefaults:
    """Return machine defaults for a backup that has none, by deriving them from its Leases and Nodes."""
    leased = _leased_addresses(saved)
    # A virtual address that belongs to no Service is that of the servers.
    unpooled = sorted(leased.keys() - _balancer_addresses(saved).keys())
    addresses = [each for each in unpooled if leased[each]]
    if len(addresses) > 1:
        warn(f"skipped --vip: the servers had several virtual addresses, {', '.join(addresses)}")
    if unpooled and not addresses and not settings.vip:
        warn(
            f"no server held the virtual address {', '.join(unpooled)} when this backup was made: if you "
            "need it, specify --vip"
        )
    serving = [
        it for it in _all(Node, saved) if conditions.get(it.status.conditions, INGRESS_CONTROLLER_READY)
    ]
    if serving:
        warn(
            f"the Ingress ran on {', '.join(each.metadata.name for each in serving)}. This backup does not "
            "have its --trusted-proxy, --max-header-size, --no-access-log and --acme options: specify them "
            "again"
        )
    return MachineDefaults(
        vip=addresses[0] if len(addresses) == 1 else "",
        ingress=any(SERVER_LABEL in each.metadata.labels for each in serving),
        ingress_classes=sorted(announced_classes(serving) - {DEFAULT_CLASS}),
    )


def _new_defaults(old: MachineDefaults, taken: MachineDefaults, settings: MachineSettings) -> MachineDefaults:
    """Return the defaults of the restored cluster. As in any new cluster, the first server's options become
    defaults. If this server has not taken the old virtual address, that address is no longer a default, since
    a server that joins cannot tell who holds it.

    `old` are the backup's defaults, and `taken` are those of them that this server uses.
    """
    own = shared_settings(replace(settings, ingress=settings.ingress or taken.ingress))
    own.MergeFrom(taken)
    if not settings.cluster_defaults:
        return own
    # Start from the old defaults, and replace those that this server's options or config.yaml set. If it runs
    # no Ingress, only its choice of `ingress` itself counts.
    names = settings.given if own.ingress else settings.given & {"ingress"}
    return replaced(old, own, {"vip", *names, *(ACME_FIELDS if "acme_email" in names else ())})


def _former_nodes(old: ClusterSettings, lost: Sequence[Node], settings: MachineSettings) -> list[FormerNode]:
    """Return the labels that machines get back when they join under the names of lost nodes."""
    labels_by_name = {each.name: dict(each.labels) for each in old.status.former_nodes}
    for node in lost:
        labels = node.metadata.labels
        # This server replaces a cluster's only machine, whatever its name is.
        is_replaced = len(lost) == 1 and SERVER_LABEL in labels and settings.worker
        name = settings.node_name if is_replaced else node.metadata.name
        labels_by_name[name] = {key: value for key, value in labels.items() if key not in _AUTOMATIC_LABELS}
        if SERVER_LABEL in labels and labels.get(CONTROL_PLANE_LABEL) == "true":
            # The machine that takes this name may be a worker.
            del labels_by_name[name][CONTROL_PLANE_LABEL]
    return [FormerNode(name=name, labels=labels) for name, labels in sorted(labels_by_name.items()) if labels]


def _left_out(
    reports: Sequence[MachineReport], lost: Sequence[Node], defaults: MachineDefaults, own: MachineReport
) -> Iterator[str]:
    """Describe the settings that individual machines had. They are not restored, so the user is told.

    `reports` are those of the old machines, and `own` is that of this server.
    """
    for report in reports:
        is_server = report.HasField("apiserver")
        if report.shared.ListFields() and (report.shared != defaults or not is_server):
            yield f"the options that {report.name} had set locally: {as_options(report.shared)}"
        for place, before, now in (
            ("apiserver.yaml", report.apiserver, own.apiserver),
            ("schedule of state snapshots", report.state_snapshots, own.state_snapshots),
        ):
            kept = json_mapping.write(now)
            if other := {key: it for key, it in json_mapping.write(before).items() if kept.get(key) != it}:
                text = yaml.safe_dump(other, default_flow_style=True, width=1000).strip()
                yield f"what {report.name} had in its {place}: {text}"
    for node in lost:
        for taint in node.spec.taints:
            if not taint.key.startswith("node.kubernetes.io/"):
                yield f"the taint {taint.key}={taint.value}:{taint.effect} of node {node.metadata.name}"
