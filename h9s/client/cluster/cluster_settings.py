"""Reads the ClusterSettings and the machines' reports, also from a cluster that has none."""

from __future__ import annotations

from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineReport
from h9s._pb.core_pb2 import Node
from h9s.api.cluster.cluster_settings import NAME, machine_reports
from h9s.client.client import Client
from h9s.errors import NotFoundError


async def read_cluster_settings(client: Client) -> ClusterSettings:
    """Return the stored object, or an empty one without a uid if there is none."""
    try:
        return await client.get(ClusterSettings, NAME)
    except NotFoundError:
        settings = ClusterSettings()
        settings.metadata.name = NAME
        return settings


async def read_machine_reports(client: Client, settings: ClusterSettings) -> list[MachineReport]:
    """Return what each machine has in force from its own files. See `machine_reports`."""
    members = {replica.id for replica in (await client.cluster_status()).replicas}
    return machine_reports(settings, (await client.list(Node)).items, members=members)
