"""Measures a drill from another machine than the one that is cut off."""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, NoReturn

from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import DrillResult, Maintenance
from h9s.api.volumes.last_copies import ready_names
from h9s.client.client import Client
from h9s.client.http.exchange import get
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.reading import Reader
from h9s.diagnosis.verdict import Subject
from h9s.errors import H9sError
from h9s.machine.maintenance.results import (
    STAYS,
    STOPS,
    Presence,
    Probe,
    Sample,
    Watched,
    presences,
    result_of,
    to_watch,
)

logger = logging.getLogger(__name__)

#: A machine announces its cut this long before, so that the news reaches the machine that measures.
NOTICE_SECONDS = 3.0
#: The shortest pause between two samples of an object.
_SAMPLE_SECONDS = 0.5
#: The pause between two readings of the statuses.
_READ_SECONDS = 1.0
#: Shorter than TCP's first retransmission, which would hide a second of each outage.
_CONNECT_SECONDS = 0.9
_REQUEST_SECONDS = 2.0
#: The limit for all objects together. With many objects, the pause between samples grows to keep it.
_SAMPLES_A_SECOND = 200
#: A probe is used only if it succeeds in this many attempts, without a failure, before the cut.
_TRIAL_PROBES = 4
#: The results must fit into one object. The least eventful ones are left out.
_MOST_RESULTS = 2000


class Measurement:
    """Probes Services and Ingresses, and follows the statuses of workloads and volumes. Statuses lag behind
    the cut, so while it lasts, whatever runs on the cut machine counts as not serving.

    `send` sends one probe and returns whether it has succeeded, as `send_probe` does.
    """

    def __init__(
        self, client: Client, request: Maintenance, *, send: Callable[[Probe], Awaitable[bool]]
    ) -> None:
        self._client, self._request, self._send = client, request, send
        self._machine = request.spec.machines[0]
        self._watched: dict[Subject, Watched] = {}
        #: What the statuses said at the last reading.
        self._presences: dict[Subject, Presence] = {}
        #: On the monotonic clock. Both are infinite until the machine announces its cut.
        self._cut_begins = self._cut_ends = math.inf
        #: Whether the cluster ever saw the machine's node as not ready.
        self._was_missed = False
        #: Whether everything was tried once, so that the cut can begin.
        self.has_begun = False

    def expect_cut(self) -> None:
        """Note that the machine has announced its cut. Only the first call counts."""
        self._cut_begins = min(self._cut_begins, self._client.clock.monotonic() + NOTICE_SECONDS)
        self._cut_ends = self._cut_begins + self._request.spec.cut_seconds

    def results(self) -> list[DrillResult]:
        """Return what was measured so far: differences first, then the longest times away."""
        found = [result_of(*each, cut_ends=self._cut_ends) for each in sorted(self._watched.items())]
        if not self._was_missed:
            why = "it stayed ready: another program may have removed the drill's firewall rules"
            found.append(
                DrillResult(kind="Node", name=self._machine, planned=STOPS, observed=STAYS, difference=why)
            )
        return sorted(found, key=lambda each: (not each.difference, -each.away_milliseconds))[:_MOST_RESULTS]

    async def run(self) -> NoReturn:
        """Measure until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_statuses())
            before = self._client.clock.monotonic()
            while True:
                await asyncio.sleep(max(_SAMPLE_SECONDS, len(self._watched) / _SAMPLES_A_SECOND))
                now = self._client.clock.monotonic()
                # Sampling starts one second before the cut.
                is_due = now >= self._cut_begins - 1
                due = self._watched if is_due else {}
                for subject, watched in due.items():
                    if watched.probe is not None:
                        group.create_task(self._sample(watched, watched.probe, now, now - before))
                    elif presence := self._presences.get(subject):
                        is_cut = self._cut_begins <= now < self._cut_ends
                        serves = presence.serves_without if is_cut else presence.serves
                        watched.samples.append(
                            Sample(now, now - before, serves, presence.is_complete_without)
                        )
                before = now
        raise AssertionError("the loop does not end")

    async def _sample(self, watched: Watched, probe: Probe, at: float, seconds: float) -> None:
        watched.samples.append(Sample(at, seconds, await self._send(probe)))

    async def _follow_statuses(self) -> NoReturn:
        while True:
            reader = Reader(self._client, run=asyncio.to_thread)
            try:
                # An object that has disappeared counts as not serving.
                gone = dict.fromkeys(self._presences, Presence(False, False))
                self._presences = gone | await reader.ask(presences, self._machine)
                nodes = await reader.ask(lambda cls, snapshot: snapshot.find(cls), Node)
                self._was_missed |= self._machine not in ready_names(nodes)
                if not self.has_begun:
                    self._watched = await reader.ask(to_watch, self._request)
                    await gather_bounded(map(self._try_first, self._watched.values()))
                    self.has_begun = True
            except H9sError as error:
                logger.warning("the drill cannot read the cluster now: %s", error.message)
            await asyncio.sleep(_READ_SECONDS)

    async def _try_first(self, watched: Watched) -> None:
        """Keep only a probe that works before the cut. A NetworkPolicy may keep this machine out."""
        if watched.probe is None:
            return
        successes = await asyncio.gather(*map(self._send, [watched.probe] * _TRIAL_PROBES))
        if not all(successes):
            watched.probe = None
            watched.method = f"{watched.method} failed before the cut"


async def send_probe(probe: Probe, *, node_port: int) -> bool:
    """Return whether the probe gets an answer that is no server error. `node_port` is one that firewalls
    leave open between the machines."""
    try:
        async with time_limit(_CONNECT_SECONDS):
            await _connect(probe.address, probe.port)
            if probe.virtual_address:
                # A refusal also proves that some machine has the address.
                with suppress(ConnectionRefusedError):
                    await _connect(probe.virtual_address, node_port)
        if not probe.path:
            return True
        tls: dict[str, Any] = {}
        if probe.port == 443:
            # The certificate is not verified. That is safe, because nothing secret is sent, and only the
            # status of the answer is read.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            tls = {"ssl": context, "server_hostname": probe.host}
        headers = [("Host", probe.host), ("User-Agent", "h9s-drill")]
        async with (
            time_limit(_REQUEST_SECONDS),
            get(probe.address, probe.port, probe.path, headers, **tls) as it,
        ):
            return (await it.read_head()).status_code < 500
    except (OSError, TimeoutError, H9sError):
        return False


async def _connect(address: str, port: int) -> None:
    _, writer = await asyncio.open_connection(address, port)
    writer.close()
