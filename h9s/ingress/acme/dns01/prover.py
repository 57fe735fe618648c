"""Adds the TXT records for an order, waits until the name servers show them, and removes them afterwards.

Each record is noted in the `AcmeState`, which is stored in a Secret, before it is added to its zone. It stays
there until it is removed from the zone. So if this process dies, the next holder of the Lease removes the
records that are left.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence

from h9s._pb.acme_pb2 import AcmeRecord, AcmeState
from h9s.api.ingress.acme_dns import SECRET, DnsError, DnsSettings
from h9s.api.ingress.routing.rules import Key
from h9s.clock import Clock
from h9s.ingress.acme.authority import AuthorityError
from h9s.ingress.acme.dns01.zones import OpenZones, Record, Zones
from h9s.ingress.acme.schedule import DNS_FAILURE, ERROR_BACKOFF
from h9s.ingress.acme.state import StateStore, count_failure
from h9s.ingress.acme.wanted import Wanted, digest

logger = logging.getLogger(__name__)

_LOOK_SECONDS = 2.0
#: A name server that has not answered this many queries in a row counts as down, and is not waited for.
_SILENT_LOOKS = 3


def removal_time(state: AcmeState, settings: DnsSettings | None, busy: Collection[Key]) -> float:
    """Return when the next record is to be removed. `busy` are the Secrets with an order in progress."""
    return min((_removal_time(one, settings, busy) for one in state.records.values()), default=float("inf"))


def _removal_time(record: AcmeRecord, settings: DnsSettings | None, busy: Collection[Key]) -> float:
    if (record.namespace, record.secret) in busy:
        return float("inf")
    return ERROR_BACKOFF.retry_time(record.failure, settings.version if settings else "")


class Prover:
    """Publishes and removes the TXT records of orders. Only the holder of the Lease has one."""

    def __init__(self, store: StateStore, open_zones: OpenZones, clock: Clock) -> None:
        self._store = store
        self._open_zones = open_zones
        self._clock = clock
        #: One change at a time: many providers' APIs replace all records of a name, or of a zone.
        self._changing = asyncio.Lock()

    async def publish(self, settings: DnsSettings, wanted: Wanted, values: Mapping[str, str]) -> None:
        """Publish these values, given by host, and return when the name servers show them. Raises
        AuthorityError, which blames the hosts for which they do not, and H9sError."""
        zones = self._open_zones(settings)
        by_zone: dict[str, dict[str, Record]] = defaultdict(dict)
        failures = {}
        for host, value in values.items():
            try:
                name, zone = await zones.locate(host)
                by_zone[zone][host] = Record(name, value)
            except DnsError as error:
                failures[host] = str(error)
        _raise_for(failures)
        for zone, records in by_zone.items():
            try:
                await self._add(zones, wanted, zone, list(records.values()))
            except DnsError as error:
                failures |= dict.fromkeys(records, f"cannot add a TXT record to the zone {zone}: {error}")
        _raise_for(failures)
        deadline = self._clock.monotonic() + settings.wait_seconds
        for zone, records in by_zone.items():
            try:
                failures |= await self._wait(zones, zone, records, deadline, settings.wait_seconds)
            except DnsError as error:
                failures |= dict.fromkeys(records, str(error))
        _raise_for(failures)

    async def remove_unused(
        self, settings: DnsSettings | None, busy: Callable[[], Collection[Key]]
    ) -> list[AcmeRecord]:
        """Remove the records whose `removal_time` has come. Return those for which that has failed for the
        first time. Raises H9sError."""
        async with self._changing:
            by_zone: dict[str, dict[str, Record]] = defaultdict(dict)
            for key, one in self._store.state.records.items():
                if _removal_time(one, settings, busy()) <= self._clock.wall():
                    by_zone[one.zone][key] = Record(one.name, one.value)
            failed = []
            for zone, records in by_zone.items():
                problem = await self._remove(settings, zone, list(records.values()))
                async with self._store.change() as state:
                    for key in records.keys() & state.records.keys():
                        if not problem:
                            del state.records[key]
                            continue
                        count_failure(
                            state.records[key].failure,
                            kind=problem,
                            message=problem,
                            version=settings.version if settings else "",
                            retry_after=0.0,
                            now=self._clock.wall(),
                        )
                        failed.append(state.records[key])
            return [one for one in failed if one.failure.count == 1]

    async def _add(self, zones: Zones, wanted: Wanted, zone: str, records: Sequence[Record]) -> None:
        async with self._changing:
            async with self._store.change() as state:
                for name, value in records:
                    stored = AcmeRecord(zone=zone, name=name, value=value, added=self._clock.wall())
                    stored.namespace, stored.secret = wanted.secret
                    _, stored.ingress = wanted.ingresses[0]
                    state.records[digest(name, value)].CopyFrom(stored)
            try:
                await zones.add(zone, records)
            except DnsError:
                # Some records may have been added, so all stay in the state. Their removal will probably fail
                # for the same reason, and would be reported as an event on the record's Ingress. Clearing
                # `ingress` prevents that second report.
                async with self._store.change() as state:
                    for record in records:
                        state.records[digest(*record)].ingress = ""
                raise

    async def _remove(self, settings: DnsSettings | None, zone: str, records: Sequence[Record]) -> str:
        """Remove the records from the zone. Return why that has failed, or ""."""
        try:
            if settings is None or settings.problem:
                raise DnsError(settings.problem if settings else f"there is no {SECRET}")
            await self._open_zones(settings).remove(zone, records)
        except DnsError as error:
            logger.warning("cannot remove records from the zone %s: %s", zone, error)
            return str(error)
        except Exception as error:
            # This process also forwards the cluster's requests, so it must survive whatever a DNS provider
            # answers.
            logger.exception("cannot remove records from the zone %s", zone)
            return f"unexpected {type(error).__name__}: see howbe-ingress's log"
        return ""

    async def _wait(
        self, zones: Zones, zone: str, records: Mapping[str, Record], deadline: float, seconds: int
    ) -> dict[str, str]:
        """Wait until the zone's servers show the records. Return the hosts whose records are not served in
        time, with the reasons."""
        servers = await zones.servers(zone)
        waiting = dict(records)
        # By host and name server: how many queries in a row have had no answer.
        silence: Counter[tuple[str, str]] = Counter()
        while True:
            reasons = {}
            for host, (name, value) in list(waiting.items()):
                answers = await asyncio.gather(*(zones.values(one, name) for one in servers.values()))
                lacking = []
                for server, values in zip(servers, answers, strict=True):
                    silence[host, server] = silence[host, server] + 1 if values is None else 0
                    if value not in (values or ()) and silence[host, server] < _SILENT_LOOKS:
                        lacking.append(server)
                if all(values is None for values in answers):
                    reasons[host] = (
                        f"no name server of {zone} responds; set others in the entry nameservers of {SECRET}"
                    )
                elif lacking:
                    reasons[host] = (
                        f"after {seconds} s, the TXT record {name} is still missing at {', '.join(lacking)}; "
                        f"see the entries wait_seconds and resolvers of {SECRET}"
                    )
                else:
                    del waiting[host]
            if not waiting or self._clock.monotonic() >= deadline:
                return reasons
            await asyncio.sleep(_LOOK_SECONDS)


def _raise_for(failures: Mapping[str, str]) -> None:
    """Raise AuthorityError if any host has failed. `failures` has the reasons by host."""
    if failures:
        host, reason = next(iter(failures.items()))
        raise AuthorityError(f"{host}: {reason}", kind=DNS_FAILURE + digest(reason), hosts=failures)
