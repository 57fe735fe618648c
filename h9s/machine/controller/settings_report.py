"""Tells the cluster which settings this machine has from its own files. It writes only what has changed."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NoReturn

from h9s._pb.cluster_settings_pb2 import MachineDefaults, MachineReport
from h9s._pb.core_pb2 import Node
from h9s.api.cluster.cluster_settings import REPORT_ANNOTATION
from h9s.api.machines.machine_defaults import with_report
from h9s.api.manifests import json_mapping
from h9s.client.client import Client
from h9s.client.cluster.cluster_settings import read_cluster_settings
from h9s.client.objects.updates import RACES
from h9s.errors import H9sError, UsageError
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.own_settings import server_report, shared_settings
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

logger = logging.getLogger(__name__)

_FIRST_RETRY_SECONDS = 0.25
_LONGEST_RETRY_SECONDS = 5.0
#: The object with the report may be deleted or replaced. That is too rare to keep a watch open for it.
_CHECK_SECONDS = 60.0


async def report_settings(
    client: Client, identity: MachineIdentity, settings: MachineSettings, layout: Layout
) -> None:
    """Report the settings as they are now, and keep that report stored until cancelled."""
    if identity.role != SERVER:
        # A worker reports in an annotation of its Node. `_repeat` never returns, so the rest is for servers.
        shared = shared_settings(settings)
        shared.vip = ""
        await _repeat(partial(_annotate_node, client, identity.node_name, shared))
    try:
        report = server_report(settings, layout)
    except UsageError as error:
        logger.warning("cannot report this machine's settings: %s", error.message)
    else:
        await _repeat(partial(store_report, client, report))


async def _repeat(store: Callable[[], Awaitable[bool]]) -> NoReturn:
    """Call `store` again and again: soon after a failure, and otherwise every `_CHECK_SECONDS`."""
    pause = _FIRST_RETRY_SECONDS
    last_warning = ""
    while True:
        is_stored = False
        try:
            is_stored = await store()
        except RACES as error:
            logger.debug("cannot report this machine's settings yet: %s", error.message)
        except H9sError as error:
            if error.message != last_warning:
                logger.warning("cannot report this machine's settings yet: %s", error.message)
            last_warning = error.message
        await asyncio.sleep(_CHECK_SECONDS if is_stored else pause)
        pause = min(2 * pause, _LONGEST_RETRY_SECONDS)


async def store_report(admin: Client, report: MachineReport) -> bool:
    """Store a server's report and what follows from it. Returns False if the cluster cannot take it yet."""
    # Read the reports before the members. In the other order, a server could join and report in between, and
    # its report would look like that of a removed server.
    stored = await read_cluster_settings(admin)
    cluster = await admin.cluster_status()
    members = {each.id for each in cluster.replicas}
    if report.name not in members:
        return False
    voters = {each.id for each in cluster.replicas if each.voter}
    wanted = with_report(stored, report, members=members, voters=voters)
    # After a restore, `former_nodes` keeps the labels of lost nodes. An entry is dropped once its node exists
    # again.
    for former in stored.status.former_nodes:
        node, _ = await admin.look_up(Node, former.name)
        if node is not None:
            wanted.status.former_nodes.remove(former)
    # Without a uid, the object does not exist yet.
    if not stored.metadata.uid:
        stored = await admin.create(wanted)
    elif wanted.spec != stored.spec:
        stored = await admin.update(wanted)
    if wanted.status != stored.status:
        stored.status.CopyFrom(wanted.status)
        await admin.update_status(stored)
    return True


async def _annotate_node(client: Client, name: str, shared: MachineDefaults) -> bool:
    """Store a worker's report on its Node. A worker without the ingress has no report. Always returns True,
    which tells `_repeat` that it is stored."""
    node = await client.get(Node, name)
    wanted = json.dumps(json_mapping.write(shared)) if shared.ingress else ""
    if node.metadata.annotations.pop(REPORT_ANNOTATION, "") != wanted:
        if wanted:
            node.metadata.annotations[REPORT_ANNOTATION] = wanted
        await client.update(node)
    return True
