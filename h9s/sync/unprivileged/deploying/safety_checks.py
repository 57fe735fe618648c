"""What a sync checks beyond an ordinary deploy, since nobody watches it. Refusals are RefusedError."""

from __future__ import annotations

import os
import shlex
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Step
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import object_name
from h9s.api.stacks.syncs import identity
from h9s.client.client import Client
from h9s.diagnosis.verdict import listed
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, list_labelled, stack_of
from h9s.sync.unprivileged.deploying.deploys import StackFolder
from h9s.sync.unprivileged.deploying.ledger import Ledger
from h9s.sync.unprivileged.deploying.work import Work, interrupted, owned
from h9s.syntax.image_names import parse_reference

MAX_OBJECTS = 5000
_TWIN_KINDS = (*WORKLOAD_KINDS, PersistentVolumeClaim)


async def check(ledger: Ledger, work: Work, client: Client) -> None:
    """Refuse a deploy that would take what another folder has, or would harm a running stack."""
    content, entry = work.content, work.entry
    _require_free(ledger, work)
    if not isinstance(content, StackFolder):
        return
    if work.folder.manifests and entry.objects and not entry.HasField("stack"):
        # Their objects would become orphans, although their files are still there.
        raise RefusedError(
            "its manifests are deployed, and now it has a Compose file too: move one or the other elsewhere"
        )
    if entry.stack != content.wanted[0]:
        await _require_no_twin(ledger, work, content, client)
    _warn_of_included_stacks(ledger, work, content)
    # They may have been in a .env that has left the repository, or was never in it.
    if (lost := sorted(content.project.unset - {*entry.unset_variables})) and entry.objects:
        raise RefusedError(
            f"the running stack would get no value for {listed(lost)}: commit a value in .env, or use "
            f"${{{lost[0]}:-}} if it may be empty"
        )
    is_decided = entry.objects or content.has_proxy or work.folder.options.routing
    proxies = (it for it in ledger.works if not it.entry.objects and it.is_proxy)
    if content.has_routes and not is_decided and (proxy := next(proxies, None)):
        if not ledger.spec.plan_only:
            # It would get Ingresses, and keep them.
            raise RefusedError(f"it is waiting for the proxy in {proxy.folder.path}")
        content.expects_proxy = True


def why_left_running(ledger: Ledger, work: Work, steps: Sequence[Step]) -> str:
    """Return why something that runs already is taken over without a deploy; "" if it is deployed."""
    sync, path = ledger.sync, work.folder.path
    # The sync's own work is not taken over: a deploy that was cut off, or what has moved here from another
    # folder.
    commits = {it.deployed_commit for it in sync.status.folders}
    commits |= {it.commit for it in sync.status.folders if it.state == syncs.PENDING}
    own = {syncs.origin(sync, each) for each in commits}
    stopped = [each.metadata for each in interrupted(steps)]
    names = [each.name for each in stopped if each.annotations.get(syncs.ORIGIN) not in own]
    if not names or path in ledger.request.redeploy or owned(work.entry):
        return ""
    return (
        f"a deploy would restart {listed(names)}, so it keeps running unchanged until a commit changes the "
        f"folder, or until you run `{_redeploy_command(ledger, work)}`"
    )


def check_takeover(ledger: Ledger, work: Work, steps: Sequence[Step], *, is_deployed: bool) -> None:
    """Refuse a first deploy that takes mounted files from running services, or warn if it is not made now.
    Git may ignore these files."""
    if not isinstance(work.content, StackFolder) or work.folder.path in ledger.request.redeploy:
        return
    lost: list[str] = []
    for step in steps:
        if isinstance(step.before, Workload) and isinstance(step.message, Workload):
            before, after = _mounted_files(step.before), _mounted_files(step.message)
            lost += (file for mount in before.keys() & after.keys() for file in before[mount] - after[mount])
    if lost:
        text = (
            f"the running stack has {listed(sorted(lost))}, which is missing from the repository: commit it, "
            f"or continue without it with `{_redeploy_command(ledger, work)}`"
        )
        if is_deployed:
            raise RefusedError(text)
        work.reporter.warn(text)


def _mounted_files(workload: Workload) -> dict[tuple[str, str], set[str]]:
    """Return the copied files of each mounted folder, by container and path."""
    spec = workload.spec.template.spec
    copies = {
        it.name: it.secret.items for it in spec.volumes if it.HasField("secret") or it.HasField("empty_dir")
    }
    return {
        (container.name, mount.mount_path): {
            mount.mount_path + it.path.removeprefix(mount.sub_path) for it in copies[mount.name]
        }
        for container in spec.containers
        for mount in container.volume_mounts
        if mount.name in copies
    }


def _redeploy_command(ledger: Ledger, work: Work) -> str:
    return f"howbectl sync now {ledger.sync.metadata.name} --redeploy {shlex.quote(work.folder.path)}"


async def _require_no_twin(ledger: Ledger, work: Work, content: StackFolder, client: Client) -> None:
    """A stack that runs under another name, or in another namespace, must not get a second copy with empty
    volumes, unless the options ask for that."""
    options, own = work.folder.options, content.stack
    stacks: dict[Stack, list[ApiObject]] = defaultdict(list)
    try:
        found = await list_labelled(client, _TWIN_KINDS, options.namespace, f"{STACK_LABEL},{STACK_LABEL}!=")
    except ForbiddenError:
        if await _is_known_to_exist(own, client):
            return
        place = f"namespace {options.namespace}" if options.namespace else "all namespaces"
        work.reporter.warn(
            f"the sync's account may not list workloads and claims in {place}, so the sync cannot check"
            " whether this stack already runs under another name or in another namespace. If it does, this"
            f" one starts with empty volumes: set the folder's `name` and `namespace` in {syncs.OPTIONS_FILE}"
        )
        found = []
    for each in found:
        stacks[Stack(stack_of(each), each.metadata.namespace)].append(each)
    if own in stacks:
        return
    taken = [it.stack for it in (*ledger.entries.values(), *ledger.foreign.values()) if it is not work.entry]
    taken += (it.content.wanted[0] for it in ledger.works if isinstance(it.content, StackFolder))
    services = {
        (object_name(name), _repository(it.get("image"))) for name, it in content.project.services.items()
    }
    for other, members in stacks.items():
        if syncs.stack_entry(other.namespace, other.name) in taken:
            continue
        if other.name == own.name:
            work.twin = other
            raise RefusedError(
                f"the stack {own.name} is in namespace {other.namespace}: set the folder's `namespace` in "
                f"{syncs.OPTIONS_FILE}"
            )
        pods = (each.spec.template.spec for each in members if isinstance(each, Workload))
        is_alike = services == {(it.name, _repository(it.image)) for pod in pods for it in pod.containers}
        if is_alike and not options.name and any(isinstance(it, PersistentVolumeClaim) for it in members):
            work.twin = other
            place = "" if other.arguments == other.name else f" and `namespace: {other.namespace}`"
            raise RefusedError(
                f"it has the same services as the stack {other.name}. To keep that stack and its volumes,"
                f" give the folder `name: {other.name}`{place} in {syncs.OPTIONS_FILE}. For a new stack with"
                f" empty volumes, give it `name: {own.name}`"
            )
    if old := work.entry.stack.name and Stack(work.entry.stack.name, work.entry.stack.namespace).arguments:
        work.reporter.warn(
            "this is a new stack, with new volumes. If it needs the ports of the old one, run"
            f" `howbectl stack rm {old}`"
        )


async def _is_known_to_exist(stack: Stack, client: Client) -> bool:
    """Whether the stack has a workload or a claim among the kinds that the account may list."""
    for kind in _TWIN_KINDS:
        with suppress(ForbiddenError):
            if await list_labelled(client, [kind], stack.namespace, stack.selector):
                return True
    return False


def _repository(image: str | None) -> str:
    return parse_reference(image or "")[1]


def _warn_of_included_stacks(ledger: Ledger, work: Work, content: StackFolder) -> None:
    entry = work.entry
    others = [
        it for it in (*ledger.entries.values(), *ledger.foreign.values()) if it is not entry and it.stack.name
    ]
    included = {os.path.dirname(each) for each in content.project.included} - {content.project.directory}
    for other in others if included else ():
        if str(ledger.checkout.root / ledger.spec.path / other.path) in included:
            work.reporter.warn(
                f"it includes a file of {other.path}, which also runs as the stack {other.stack.name}"
            )


def _require_free(ledger: Ledger, work: Work) -> None:
    """What a folder has stays its own. Of two that want something new, the first gets it."""
    assert work.content is not None
    others = {path: it for path, it in ledger.entries.items() if it is not work.entry}
    count = len(work.content.wanted)
    if count > max(len(work.entry.objects), MAX_OBJECTS - sum(len(it.objects) for it in others.values())):
        raise RefusedError(
            f"a sync deploys at most {MAX_OBJECTS:,} objects: split the folders among syncs with --path"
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
