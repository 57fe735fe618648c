"""What a sync checks beyond an ordinary deploy, since nobody watches it. Refusals are RefusedError."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence

from h9s._pb.sync_pb2 import SyncFolder
from h9s.api import syncs
from h9s.api.managed_fields.steps import Step
from h9s.api.syncs import identity
from h9s.cli.errors import print_warning
from h9s.client.client import Client
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError
from h9s.stacks.members import Stack
from h9s.sync.deploys import StackFolder
from h9s.sync.ledger import Ledger
from h9s.sync.work import Work, owned, stops_pods

MAX_OBJECTS = 5000


async def check(ledger: Ledger, work: Work, client: Client) -> None:
    """Refuse a deploy that would take what another folder has, or would harm a running stack."""
    content, entry = work.content, work.entry
    _require_free(ledger, work)
    if not isinstance(content, StackFolder):
        return
    await _check_copies(ledger, content, entry, client)
    # They may have been in a .env that has left the repository, or was never in it.
    if (lost := sorted(content.project.unset - {*entry.unset_variables})) and entry.objects:
        raise RefusedError(
            f"the running stack would get no value for {listed(lost)}: commit that, or write"
            f" ${{{lost[0]}:-}} if it may be empty"
        )
    is_decided = entry.objects or content.has_proxy or work.folder.options.routing
    proxies = (it for it in ledger.works if not it.entry.objects and it.is_proxy)
    if content.has_routes and not is_decided and (proxy := next(proxies, None)):
        if not ledger.spec.plan_only:
            # It would get Ingresses, and keep them.
            raise RefusedError(f"it waits for the proxy in {proxy.folder.path}")
        content.expects_proxy = True


def why_left_running(ledger: Ledger, work: Work, steps: Sequence[Step]) -> str:
    """Return why something that runs already is taken over without a deploy; "" if it is deployed."""
    sync, path = ledger.sync, work.folder.path
    # The sync's own work is not taken over: a deploy that was cut off, or what has moved here from another
    # folder.
    commits = {it.deployed_commit for it in sync.status.folders}
    commits |= {it.commit for it in sync.status.folders if it.state == syncs.PENDING}
    own = {syncs.origin(sync, each) for each in commits}
    stopped = [it.before.metadata for it in steps if it.before is not None and stops_pods(it)]
    names = [each.name for each in stopped if each.annotations.get(syncs.ORIGIN) not in own]
    if not names or path in ledger.request.redeploy or owned(work.entry):
        return ""
    command = f"howbectl sync now {sync.metadata.name} --redeploy {shlex.quote(path)}"
    return (
        f"a deploy would restart {listed(names)}, so it runs as it is until a commit changes the folder, or"
        f" until you run `{command}`"
    )


async def _check_copies(ledger: Ledger, content: StackFolder, entry: SyncFolder, client: Client) -> None:
    others = [
        it for it in (*ledger.entries.values(), *ledger.foreign.values()) if it is not entry and it.stack.name
    ]
    if entry.stack != content.wanted[0]:
        await content.require_no_twin(client, [it.stack for it in others])
        if old := entry.stack.name and Stack(entry.stack.name, entry.stack.namespace).arguments:
            print_warning(
                "this is a new stack, with new volumes. If it needs the ports of the old one, run"
                f" `howbectl stack rm {old}`"
            )
    included = {os.path.dirname(each) for each in content.project.included} - {content.project.directory}
    for other in others if included else ():
        if str(ledger.checkout.root / ledger.spec.path / other.path) in included:
            print_warning(
                f"it includes a file of {other.path}, which also runs as the stack {other.stack.name}"
            )


def _require_free(ledger: Ledger, work: Work) -> None:
    """What a folder has stays its own. Of two that want something new, the first gets it."""
    assert work.content is not None
    others = {path: it for path, it in ledger.entries.items() if it is not work.entry}
    count = len(work.content.wanted)
    if count > max(len(work.entry.objects), MAX_OBJECTS - sum(len(it.objects) for it in others.values())):
        raise RefusedError(
            f"a sync deploys at most {MAX_OBJECTS:,} objects: divide the folders among syncs with --path"
        )
    claims = {path: owned(it) for path, it in (others | ledger.foreign).items()}
    position = ledger.works.index(work)
    for index, other in enumerate(ledger.works):
        if other.content is not None and other is not work:
            is_earlier, has = index < position, {*map(identity, owned(other.entry))}
            claims[other.folder.path] = [
                it for it in other.content.wanted if is_earlier or identity(it) in has
            ]
    new = {identity(it) for it in work.content.wanted if it.kind != "Namespace"} - {
        *map(identity, owned(work.entry))
    }
    for path, objects in claims.items():
        if taken := next((it for it in objects if identity(it) in new), None):
            advice = f": give one of them another `name` in {syncs.OPTIONS_FILE}" * syncs.is_stack(taken)
            raise RefusedError(f"the folder {path} deploys {syncs.title(taken)} too{advice}")
