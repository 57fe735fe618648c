"""Asks the cluster to upgrade all its machines, and prints the progress. The cluster does the work."""

from __future__ import annotations

from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines import maintenance
from h9s.client.client import Client
from h9s.client.machines.maintenance_progress import follow_maintenance
from h9s.diagnosis.maintenance import how_to_finish
from h9s.errors import RefusedError
from h9s.machine.upgrade.lease import MaintenanceLock
from h9s.machine.upgrade.wheels import store_wheel
from h9s.programs.progress import Progress
from h9s.syntax.control_characters import printable

#: How long each step may take. pip may have much to download.
_STEP_SECONDS = 1200
#: The annotation of a Maintenance that says what the command was given. The same command finds it by that.
SOURCE = "h9s.io/upgrade-source"


async def start_upgrade(
    client: Client, file: str, content: bytes, *, server: str, version: str, source: str
) -> Maintenance:
    """Upload a wheel, which `server` has installed under the name `version`, and create its Maintenance.
    Raises RefusedError if somebody holds the maintenance lock."""
    if refusal := (await MaintenanceLock.read(client)).refusal_of_new():
        raise RefusedError(refusal)
    request = Maintenance()
    request.metadata.name = f"upgrade-{client.rng.getrandbits(32):08x}"
    request.metadata.annotations[SOURCE] = source
    spec = request.spec
    spec.action, spec.timeout_seconds = maintenance.UPGRADE, _STEP_SECONDS
    spec.wheel.CopyFrom(await store_wheel(client, request.metadata.name, file, content))
    spec.wheel.server, spec.wheel.version = server, version
    return await client.create(request)


async def upgrade_in_progress(client: Client) -> Maintenance | None:
    """Return the Maintenance of an upgrade that has not ended, if there is one."""
    newest_first = maintenance.by_age((await client.list(Maintenance)).items, maintenance.UPGRADE)
    return next(filter(maintenance.is_active, reversed(newest_first)), None)


async def watch_upgrade(client: Client, request: Maintenance, progress: Progress) -> Maintenance:
    """Print the progress of an upgrade, and return its Maintenance when it has ended."""
    shown_count = 0
    async for current, news in follow_maintenance(client, request):
        request, status = current, current.status
        for machine in status.done[shown_count:]:
            progress.show(machine, f"runs {request.spec.wheel.file}", done=True)
        shown_count = len(status.done)
        if news:
            progress.show(status.remaining[0] if status.remaining else "", printable(news), done=False)
    progress.clear()
    return request


def require_outcome(request: Maintenance, expected: str) -> str:
    """Return how an upgrade has ended. Raises RefusedError, with the way to go on, if its phase is neither
    the expected one nor Succeeded."""
    status = request.status
    summary = f"{status.phase}: {status.message}"
    if status.phase in (expected, maintenance.SUCCEEDED):
        return printable(summary)
    # The message is one short line, but the end of pip's output, for example, is longer.
    for machine in status.remaining[:1]:
        refusal = status.answers[machine].refusal if machine in status.answers else ""
        if refusal and refusal not in summary:
            summary += f"\n{machine} has reported:\n{refusal}"
    raise RefusedError(printable(f"{summary}\nTo upgrade the remaining machines, {how_to_finish(request)}"))
