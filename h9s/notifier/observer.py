"""Reads the cluster's objects, servers and certificates, and returns the problems that they have now.

A subject is the kind, namespace and name under which a problem is reported. It has at most one problem, so
further problems of one object get subjects with names such as NODE/volumes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import cache, partial

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.core_pb2 import Node
from h9s._pb.sync_pb2 import Sync
from h9s.api.backups import backups
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.nodes.heartbeats import lost_for_good_time
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes.last_copies import ready_names
from h9s.client.access.certificate_expiry import Certificates, read_certificates
from h9s.client.client import Client
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.ingresses import PARTLY_SERVED
from h9s.diagnosis.nodes import of_hung_processes
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.rules import WORKLOAD_KINDS, listed_objects, top_level
from h9s.diagnosis.syncs import problems_of
from h9s.diagnosis.verdict import Subject, Verdict, is_deleted, subject_of, warning
from h9s.diagnosis.volumes import BACK_UP, of_waiting_volumes
from h9s.diagnosis.workloads import Replicated
from h9s.errors import ForbiddenError
from h9s.notifier.alerts import CERTIFICATE, Observation
from h9s.notifier.kept_lists import KeptLists
from h9s.presentation.backup_status import ages

_KINDS = (
    *WORKLOAD_KINDS,
    "Ingress",
    "Secret",
    "Node",
    "PersistentVolumeClaim",
    "BackupTarget",
    "Maintenance",
    "Sync",
    "StackUpdate",
)
#: How long one replica may take to list the certificates that it knows, in seconds.
_REPLICA_SECONDS = 1.0
#: How often the replicas are asked for these certificates while none is near its end.
_CERTIFICATES_SECONDS = 120.0


class Observer:
    """Looks at one namespace, or at the whole cluster if `namespace` is empty."""

    def __init__(
        self, client: Client, *, namespace: str, warn: Callable[[str], None], on_server: bool = False
    ) -> None:
        """Prepare to look. `on_server` says that the client may read the history. Lists of objects are then
        reused for as long as the history shows no change."""
        self._client = client
        self._kept = KeptLists(client) if on_server else None
        self._certificates: Certificates | None = None
        self._certificates_due = 0.0
        self._namespace = namespace
        #: The cache makes `warn` run only once for each text.
        self._warn_once = cache(warn)
        #: The notifiers of all destinations share the kept lists, so they look one after another.
        self._turn = asyncio.Lock()

    async def observe(self) -> Observation:
        """Return the present problems. Raises an error if the workloads cannot be listed. Other kinds that
        the client may not list are left out, with a warning."""
        async with self._turn:
            return await self._observe()

    async def _observe(self) -> Observation:
        client, now = self._client, self._client.clock.wall()
        reader = Reader(client, asks_scheduler=not self._namespace)
        if self._kept:
            # On a server, judging thousands of pods must not hold up the Leases of the same process.
            reader = Reader(client, kept=await self._kept.current(), run=asyncio.to_thread)
        servers = {} if self._namespace else await self._servers(reader)
        objects = await reader.ask(partial(listed_objects, kinds=_KINDS), self._namespace)
        judged = top_level(objects)
        problems = zip(judged, await reader.ask_each(problem_of, judged), strict=True)
        found = {_with_topic(subject_of(obj), problem): problem for obj, problem in problems if problem}
        nodes = [each for each in objects if isinstance(each, Node)]
        found |= await _waiting_volumes(nodes, reader, now) | _hung_processes(nodes)
        unreadable = self._refused_kinds(reader)
        for each in objects:
            if isinstance(each, BackupTarget):
                found |= _backup_problems(each, now)
            elif isinstance(each, Sync):
                name = each.metadata.name
                found |= {
                    Subject("Sync", "", f"{name}/{topic}"): it for topic, it in problems_of(each).items()
                }
        found |= {server: verdict for server, verdict in servers.items() if verdict.is_unwell}
        existing = {*map(subject_of, objects), *servers}
        kinds = {*_KINDS, *(each.kind for each in servers)}
        if not self._namespace:
            certificates = await self._read_certificates(now)
            if certificates is not None:
                found |= certificate_problems(certificates, now=now)
                existing |= {Subject(CERTIFICATE, "", each.holder) for each in certificates.everything}
                kinds.add(CERTIFICATE)
        idle = {subject_of(each): words for each in objects if (words := why_idle(each))}
        return Observation(found, existing, kinds - unreadable, idle)

    async def _servers(self, reader: Reader) -> dict[Subject, Verdict]:
        try:
            return dict(await reader.servers())
        except ForbiddenError as error:
            self._warn_once(f"servers are not monitored: {error.message}")
            return {}

    async def _read_certificates(self, now: float) -> Certificates | None:
        """Return the cluster's certificates, or None if they cannot be read. The last answer is reused for
        `_CERTIFICATES_SECONDS`, unless a certificate is about to expire."""
        client, known = self._client, self._certificates
        if known is None or known.ending(now) or client.clock.monotonic() >= self._certificates_due:
            self._certificates = await read_certificates(client, client.servers, timeout=_REPLICA_SECONDS)
            self._certificates_due = client.clock.monotonic() + _CERTIFICATES_SECONDS
        return self._certificates

    def _refused_kinds(self, reader: Reader) -> set[str]:
        """Return the kinds that the client may not list, and warn of each once. If a kind of workload is
        among them, raise its error."""
        # When one namespace is observed, a refused list of all namespaces does not count: the rules that try
        # such a list can do without it.
        refused = {
            kind_of(query.cls): error
            for query, error in reader.refusals.items()
            if query.namespace or not self._namespace
        }
        for kind, error in refused.items():
            if kind.kind in WORKLOAD_KINDS:
                raise error
            self._warn_once(f"{kind.plural} are not monitored: {error.message}")
        return {kind.kind for kind in refused}


def why_idle(obj: ApiObject) -> str:
    """Return how somebody has turned the object off, or "". That ends its problem, but is no recovery."""
    if is_deleted(obj):
        return "is being deleted"
    if is_stopped(obj):
        return "was stopped"
    if isinstance(obj, Replicated) and not isinstance(obj, DaemonSet) and obj.spec.replicas == 0:
        return "was scaled to 0"
    if isinstance(obj, Job | CronJob) and obj.spec.suspend:
        return "was suspended"
    if isinstance(obj, Sync) and obj.spec.paused:
        return "was paused"
    return ""


def _with_topic(subject: Subject, problem: Verdict) -> Subject:
    """Return the subject under which to report the problem. Each subject is reported once, so a lasting risk
    to an Ingress gets a different subject than its outages."""
    return subject._replace(name=f"{subject.name}/address") if problem.label == PARTLY_SERVED else subject


def _hung_processes(nodes: list[Node]) -> dict[Subject, Verdict]:
    """Return the problems of nodes with hung processes. Their subject is NODE/processes, so that they neither
    hide nor replace another problem of the node."""
    found = {}
    for node in nodes:
        verdict = of_hung_processes(node)
        if verdict is not None:
            found[subject_of(node)._replace(name=f"{node.metadata.name}/processes")] = verdict
    return found


async def _waiting_volumes(nodes: list[Node], reader: Reader, now: float) -> dict[Subject, Verdict]:
    """Return the advice to give up the copies on nodes that have been away for long. Each subject is reported
    once, and the node's own alert is sent too early to advise giving up its copies. So that advice has the
    subject NODE/volumes, which is left out until the advice is due."""
    ready = ready_names(nodes)
    absent = [node for node in nodes if node.metadata.name not in ready]
    due = [node for node in absent if now >= lost_for_good_time(node, nodes)]
    return {
        subject_of(node)._replace(name=f"{node.metadata.name}/volumes"): verdict
        for node, verdict in zip(due, await reader.ask_each(of_waiting_volumes, due), strict=True)
        if verdict
    }


def _backup_problems(target: BackupTarget, now: float) -> dict[Subject, Verdict]:
    """Return the problems of a backup target. The subjects are called TARGET/TOPIC, so that one problem of a
    target does not hide the next. The topics "complete" and "proven" mean that a backup or a trial restore is
    already overdue, so they are reported without a further wait."""
    return {
        subject_of(target)._replace(name=f"{target.metadata.name}/{topic}"): warning(
            f"{ages(target, now)}; {cause}", BACK_UP
        )._replace(is_final=topic in ("complete", "proven"))
        for topic, cause in backups.problems(target, now).items()
    }


def certificate_problems(certificates: Certificates, *, now: float) -> dict[Subject, Verdict]:
    """Return the cluster's own certificates that somebody must renew."""
    return {
        Subject(CERTIFICATE, "", each.holder): warning(each.warning(now), "")._replace(is_final=True)
        for each in certificates.ending(now)
    }
