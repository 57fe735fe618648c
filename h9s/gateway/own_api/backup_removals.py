"""`backupremovals`: what `howbectl backup rm` would decide about a backup. Nothing is changed."""

from __future__ import annotations

from aiohttp import web

from h9s._pb.cluster_backups_pb2 import BackupTarget, ClusterBackup
from h9s.api.backups.backup_removal import removal_of
from h9s.gateway.own_api.answers import Row, send_items
from h9s.gateway.request import ApiRequest


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Answer with the decision for the backup that the request names."""
    client = request.client
    name = request.name
    backup = await client.get(ClusterBackup, name)
    target, _ = await client.look_up(BackupTarget, backup.spec.target_name)
    removal = removal_of(backup, target, (await client.list(ClusterBackup)).items)
    item = {
        "metadata": {"name": name},
        "deletesData": removal.deletes_data,
        "refusal": removal.refusal,
        "lastComplete": removal.is_last_complete,
    }
    columns = ("Name", "Deletes Data", "Last Complete", "Refusal")
    cells = (name, removal.deletes_data, removal.is_last_complete, removal.refusal or "<none>")
    return await send_items(request, [item], columns=columns, rows=lambda each: [Row(each, cells)])
