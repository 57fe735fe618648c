"""What a proof needs of DNS. `zone_client` implements it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from h9s.api.ingress.acme_dns import DnsSettings, Server


class Record(NamedTuple):
    """A TXT record. Names have no dot at their end."""

    name: str
    value: str


class Zones(Protocol):
    """The zones at one provider. Each call has a time limit, and raises DnsError."""

    async def locate(self, host: str) -> tuple[str, str]:
        """Return the name at which the authority looks for a host's record, after any CNAMEs, and its
        zone."""
        ...

    async def servers(self, zone: str) -> Mapping[str, Sequence[Server]]:
        """Return the servers that must show a new record, each with its addresses."""
        ...

    async def values(self, addresses: Sequence[Server], name: str) -> Collection[str] | None:
        """Return the TXT records that a server shows at all of its addresses that answer; None if none
        does."""
        ...

    async def add(self, zone: str, records: Sequence[Record]) -> None:
        """Add the records to the zone. Other records with the same names stay. It is no error if one
        exists."""
        ...

    async def remove(self, zone: str, records: Sequence[Record]) -> None:
        """Remove the records from the zone. Other records with the same names stay. It is no error if one is
        missing."""
        ...


OpenZones: TypeAlias = Callable[[DnsSettings], Zones]
