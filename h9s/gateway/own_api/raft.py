"""Replicas and Failovers: the state of Raft, and killing the leader of a cluster of `h9s up`."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import datetime

from aiohttp import web

from h9s.client import Client
from h9s.client.cluster.replicas import ask_replicas
from h9s.client.retry import is_retriable
from h9s.clock import Clock
from h9s.diagnosis.servers import RECENT_SECONDS
from h9s.errors import FieldCode, FieldError, H9sError
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.own_api.raft_state import RaftState
from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import OWN_VERSION
from h9s.gateway.responses import respond
from h9s.gateway.status import StatusError, bad_request, invalid, not_found
from h9s.presentation.columns.column import NONE, UNKNOWN
from h9s.programs.runner import run_blocking
from h9s.syntax.durations import human_duration

logger = logging.getLogger(__name__)

#: A replica that takes longer than this counts as not answering.
_ANSWER_SECONDS = 3.0
#: So does a replica that answers this much later than the first one.
_STRAGGLER_SECONDS = 0.5
#: Replicas check a user only while there is a leader. This is long enough for an election.
_CHECK_SECONDS = 2.0
_COMMAND_SECONDS = 30.0
_ELECTION_SECONDS = 10.0
_POLL_SECONDS = 0.05
_MAX_SAMPLE_SECONDS = 120
_PATH = re.compile(rf"/apis/{re.escape(OWN_VERSION)}/(replicas|failovers)(/[^/]*)?")
_REPLICA_COLUMNS = ("Name", "Role", "Term", "Log", "Committed", "Applied", "Lag", "Disk", "Commit")
_FAILOVER_COLUMNS = ("Name", "From", "To", "Cause", "Leaderless", "Age")


def checks_user_itself(http: web.BaseRequest) -> bool:
    """Return whether the request reads Replicas or Failovers. The usual check of its user would wait for a
    leader."""
    return http.method == "GET" and _PATH.fullmatch(http.rel_url.raw_path) is not None


class Raft:
    """The handlers of Replicas and Failovers. `client` has the gateway's own identity, which replicas accept
    without a leader. `kill_command` kills the replica whose name is appended to it, and starts it again. It
    is empty if there is no such command."""

    def __init__(self, client: Client, *, clock: Clock, kill_command: Sequence[str] = ()) -> None:
        self._client = client
        self._clock = clock
        self._kill_command = tuple(kill_command)

    async def replicas(self, request: ApiRequest) -> web.StreamResponse:
        """Get or list Replicas."""
        seconds = request.integer("sampleSeconds") or 0
        if not 0 <= seconds <= _MAX_SAMPLE_SECONDS:
            raise bad_request(f"the parameter sampleSeconds must be between 0 and {_MAX_SAMPLE_SECONDS}")
        state = await self._read(request, recent_seconds=max(seconds, RECENT_SECONDS))
        items = _named(request, state.replicas(sample_seconds=seconds))
        for item in items:
            item["spec"]["killable"] = bool(self._kill_command)
        return await send_items(request, items, columns=_REPLICA_COLUMNS, rows=_replica_rows)

    async def failovers(self, request: ApiRequest) -> web.StreamResponse:
        """Get, list or create Failovers."""
        if request.http.method == "POST":
            return respond(request, await self._create(request), 201)
        items = _named(request, (await self._read(request)).failovers())
        return await send_items(request, items, columns=_FAILOVER_COLUMNS, rows=self._failover_rows)

    async def _read(self, request: ApiRequest, *, recent_seconds: int = 1) -> RaftState:
        """Return the state, if the user may see it."""
        state = await self._ask_all(recent_seconds, grace=_STRAGGLER_SECONDS)
        # The state was read with the gateway's identity. This call only checks that the user may read it.
        await self._ask_one(
            state.servers_by_preference(),
            lambda server, timeout: request.client.cluster_status(server, timeout=timeout),
        )
        return state

    async def _ask_all(self, recent_seconds: int = 1, *, grace: float) -> RaftState:
        """Ask all replicas at once. After the first answer, the others have `grace` seconds. Each answer has
        the latencies of the last `recent_seconds`."""
        answers = await ask_replicas(
            self._client, recent_seconds=recent_seconds, timeout=_ANSWER_SECONDS, grace=grace
        )
        if not answers:
            raise StatusError(503, "ServiceUnavailable", "no apiserver answers", _cause("NoReplica"))
        return RaftState(answers)

    async def _ask_one(self, servers: Iterable[str], call: Callable[[str, float], Awaitable[object]]) -> None:
        """Make a user's call, with a timeout, at the first of the servers that can check that user."""
        deadline = self._clock.monotonic() + _CHECK_SECONDS
        for server in servers:
            if (timeout := deadline - self._clock.monotonic()) <= 0:
                break
            try:
                await call(server, timeout)
            except H9sError as error:
                if not is_retriable(error):
                    raise
                logger.debug("%s cannot check the user: %s", server, error.message)
            else:
                return
        message = (
            "there is no leader, so no replica can tell whether this user is still allowed: a majority of the"
            " replicas is needed. Only the cluster's administrator gets an answer without one"
        )
        raise StatusError(503, "ServiceUnavailable", message, _cause("NoLeader"))

    async def _create(self, request: ApiRequest) -> Document:
        """Kill the leader, and return the Failover that follows."""
        dry_run = WriteOptions.of(request).dry_run
        name = _victim(await request.document())
        state = await self._ask_all(grace=_ANSWER_SECONDS)
        # Check the permission first, without a record in the audit log: the kill may still be refused.
        await self._authorize_kill(request, state, name, dry_run=True)
        if not self._kill_command:
            message = "only a cluster that `h9s up` has started lets its leader be killed"
            raise StatusError(405, "MethodNotAllowed", message, {})
        if reason := state.reason_against_killing(name):
            raise StatusError(409, "Conflict", f"the replica {name!r} is not killed: {reason}", {})
        assert state.leader is not None
        term = state.leader.term
        if dry_run:
            head = {"kind": "Failover", "apiVersion": OWN_VERSION, "metadata": {"name": f"term-{term + 1}"}}
            return {**head, "spec": {"kill": name}}
        await self._authorize_kill(request, state, name, dry_run=False)
        await asyncio.to_thread(_kill, self._kill_command, name)
        return {**await self._failover_after(term, name), "spec": {"kill": name}}

    async def _authorize_kill(
        self, request: ApiRequest, state: RaftState, name: str, *, dry_run: bool
    ) -> None:
        # The replica `name` is asked last, because it might die before it writes the kill to its audit log.
        servers = sorted(state.servers_by_preference(), key=lambda one: state.answers[one].replica_id == name)
        await self._ask_one(
            servers,
            lambda server, timeout: request.client.members.authorize_kill(
                name, server=server, dry_run=dry_run, timeout=timeout
            ),
        )

    async def _failover_after(self, term: int, name: str) -> Document:
        deadline = self._clock.monotonic() + _ELECTION_SECONDS
        while self._clock.monotonic() < deadline:
            for failover in (await self._ask_all(grace=_STRAGGLER_SECONDS)).failovers():
                status = failover["status"]
                # Wait for the new leader's own account of the failover.
                if status["term"] > term and status["witness"] == status["to"]:
                    return failover
            await asyncio.sleep(_POLL_SECONDS)
        message = f"the replica {name!r} was killed, but no other was elected within {_ELECTION_SECONDS:g} s"
        raise StatusError(504, "Timeout", message)

    def _failover_rows(self, failover: Document) -> list[Row]:
        status = failover["status"]
        age = human_duration(self._clock.wall() - datetime.fromisoformat(status["time"]).timestamp())
        texts = [status[key] for key in ("from", "to", "cause")]
        cells = [failover["metadata"]["name"], *texts, f"{status['leaderlessMs']:.0f}ms", age]
        return [Row(failover, cells)]


def _named(request: ApiRequest, items: list[Document]) -> list[Document]:
    """Return the selected items, or the one that the path names."""
    selected = filter(metadata_filter(request), items)
    found = [item for item in selected if request.name in ("", item["metadata"]["name"])]
    if request.name and not found:
        raise not_found(request.resource, request.name)
    return found


def _victim(document: Document) -> str:
    """Return the replica to kill. It must be named, so that a Failover that was read and is sent back kills
    none."""
    for field, expected in (("apiVersion", OWN_VERSION), ("kind", "Failover")):
        if field_of(document, field, str) not in (None, expected):
            raise bad_request(f"{field} must be {expected}")
    name = field_of(document, "spec.kill", str)
    if not name or len(name) > 253:
        problem = FieldError("spec.kill", "required: the name of the replica that leads", FieldCode.REQUIRED)
        raise invalid(OWN_VERSION.partition("/")[0], "Failover", "", [problem])
    return name


def _kill(command: Sequence[str], name: str) -> None:
    try:
        # In a session of its own, so that it finishes whatever happens to the gateway.
        done = run_blocking([*command, name], seconds=_COMMAND_SECONDS, start_new_session=True)
    except OSError as error:
        raise StatusError(500, "InternalError", f"the gateway's --kill-command failed: {error}") from error
    if done.code:
        logger.warning("--kill-command ended with code %d: %s", done.code, done.errors.strip())
        reason = done.errors.strip().rpartition("\n")[2].removeprefix("error: ") or "the command failed"
        raise StatusError(409, "Conflict", f"the replica {name!r} is not killed: {reason}", {})
    logger.info("killed the replica %s", name)


def _cause(reason: str) -> Document:
    return {"causes": [{"reason": reason}]}


def _replica_rows(replica: Document) -> list[Row]:
    status = replica["status"]
    numbers = (
        status.get(key, UNKNOWN) for key in ("term", "lastLogIndex", "commitIndex", "appliedIndex", "lag")
    )
    latencies = (_latency_cell(status.get(key)) for key in ("diskLatency", "commitLatency"))
    cells = [replica["metadata"]["name"], status.get("role", "NoAnswer"), *map(str, numbers), *latencies]
    return [Row(replica, cells)]


def _latency_cell(latency: Document | None) -> str:
    if latency is None:
        return UNKNOWN
    return f"{latency['meanMs']:.1f}ms" if latency["count"] else NONE
