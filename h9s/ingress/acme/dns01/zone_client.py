"""Implements `Zones`: it reads records from name servers, and changes them through the DNS provider."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import dns.asyncquery
import dns.asyncresolver
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import dns.resolver
from dns.nameserver import Do53Nameserver

from h9s.api.ingress.acme_dns import DNS_PORT, SECRET, DnsError, DnsSettings, Server
from h9s.concurrency.time_limit import time_limit
from h9s.ingress.acme.dns01 import lexicon_provider, rfc2136
from h9s.ingress.acme.dns01.zones import Record

logger = logging.getLogger(__name__)

_LABEL = "_acme-challenge"
#: Nobody has this name, so only a wildcard answers for it.
_UNUSED_LABEL = "_h9s-no-such"
_ALIAS = re.compile(r"[a-z0-9_.-]+")
_MAX_CNAMES = 8
_MAX_SERVERS = 13
_QUERY_SECONDS = 3.0
_RESOLVE_SECONDS = 10.0


class ZoneClient:
    """Implements `Zones` with real name servers and the configured provider. That protocol, in zones.py,
    says what each public method promises."""

    def __init__(self, settings: DnsSettings, *, port: int = DNS_PORT) -> None:
        """Choose the way to the provider. `port` is where the servers of NS records listen."""
        self._settings = settings
        self._port = port
        self._change = rfc2136.change if settings.provider == rfc2136.NAME else lexicon_provider.change

    async def locate(self, host: str) -> tuple[str, str]:
        name = own = f"{_LABEL}.{host.removeprefix('*.')}"
        for _ in range(_MAX_CNAMES + 1):
            if not (alias := await self._alias_of(name)):
                zone = await self._zone_of(name)
                if name != own:
                    await self._require_harmless(name, zone)
                return name, zone
            name = alias
        raise DnsError(f"its {_LABEL} leads through more than {_MAX_CNAMES} CNAMEs")

    async def servers(self, zone: str) -> Mapping[str, Sequence[Server]]:
        if self._settings.nameservers:
            return {str(server): [server] for server in self._settings.nameservers}
        names = sorted(_text(one.target) for one in await self._resolve(zone, "NS"))[:_MAX_SERVERS]
        return dict(zip(names, await asyncio.gather(*map(self._addresses_of, names)), strict=True))

    async def values(self, addresses: Sequence[Server], name: str) -> Collection[str] | None:
        answers = await asyncio.gather(*(self._values_at(server, name) for server in addresses))
        given = [answer for answer in answers if answer is not None]
        return set.intersection(*given) if given else None

    async def add(self, zone: str, records: Sequence[Record]) -> None:
        await self._apply(zone, records, remove=False)

    async def remove(self, zone: str, records: Sequence[Record]) -> None:
        await self._apply(zone, records, remove=True)

    async def _apply(self, zone: str, records: Sequence[Record], *, remove: bool) -> None:
        # A zone that the settings name replaces the one found in DNS, if all records lie within it.
        own = self._settings.zone
        if own and all(f".{record.name}".endswith(f".{own}") for record in records):
            zone = own
        await self._change(self._settings, zone, records, remove=remove)

    async def _alias_of(self, name: str) -> str:
        """Return the name that the CNAME of `name` leads to, or "". The CNAME of a wildcard delegates
        nothing, because a record of the name itself will take its place."""
        aliases = await self._resolve(name, "CNAME")
        if not aliases:
            return ""
        # If a made-up name beside this one has the same CNAME, the CNAME comes from a wildcard.
        unused_sibling = f"{_UNUSED_LABEL}.{name.partition('.')[2]}"
        if aliases == await self._resolve(unused_sibling, "CNAME"):
            return ""
        return _text(aliases[0].target)

    async def _require_harmless(self, alias: str, zone: str) -> None:
        """Raise DnsError if a record at `alias` could harm somebody else. Whoever owns a host chooses where
        its CNAME leads, which may be in the zones of others."""
        # TXT records below `_domainkey` are the keys that sign a domain's mail (DKIM).
        if not _ALIAS.fullmatch(alias) or "._domainkey." in alias:
            raise DnsError(f"its {_LABEL} leads to {alias}, which cannot be used for validation")
        # A wildcard no longer answers for a name that has any record, or has one below it (RFC 4592).
        name = alias
        while name != zone:
            parent = name.partition(".")[2]
            is_host = not name.startswith("_") and await self._is_in_use(name)
            if is_host and await self._is_in_use(f"{_UNUSED_LABEL}.{parent}"):
                raise DnsError(
                    f"its {_LABEL} leads to {alias}, where a record could hide the wildcard for {name}: "
                    "delegate to a name that no wildcard covers"
                )
            name = parent

    async def _is_in_use(self, name: str) -> bool:
        for kind in ("CNAME", "A", "AAAA", "MX"):
            if await self._resolve(name, kind):
                return True
        return False

    async def _zone_of(self, name: str) -> str:
        zone = name
        while zone:
            # A name with a CNAME is not asked for its SOA: the resolver would follow the CNAME, which may
            # fail.
            if not await self._resolve(zone, "CNAME") and await self._resolve(zone, "SOA"):
                return zone
            zone = zone.partition(".")[2]
        raise DnsError(f"{name} is in no zone that the resolvers know")

    async def _addresses_of(self, name: str) -> list[Server]:
        addresses = []
        for kind in ("A", "AAAA"):
            try:
                addresses += [Server(one.address, self._port) for one in await self._resolve(name, kind)]
            except DnsError as error:
                # The zone's other servers are enough.
                logger.warning("%s", error)
        return addresses[:_MAX_SERVERS]

    async def _resolve(self, name: str, kind: str) -> list[Any]:
        """Return the records of the name itself."""
        try:
            resolver = dns.asyncresolver.Resolver(configure=not self._settings.resolvers)
            if self._settings.resolvers:
                resolver.nameservers = [Do53Nameserver(*server) for server in self._settings.resolvers]
            answer = await resolver.resolve(
                dns.name.from_text(name), kind, raise_on_no_answer=False, lifetime=_RESOLVE_SECONDS
            )
        except dns.resolver.NXDOMAIN:
            return []
        except (dns.name.NameTooLong, dns.name.LabelTooLong):
            raise DnsError(f"{name} is too long for DNS") from None
        except (dns.exception.DNSException, OSError) as error:
            logger.warning("cannot look up %s of %s: %s", kind, name, error)
            raise DnsError(
                f"no resolver responds for {kind} of {name}; set others in the entry resolvers of {SECRET}"
            ) from None
        return list(answer.rrset or ()) if answer.canonical_name == answer.qname else []

    async def _values_at(self, server: Server, name: str) -> set[str] | None:
        query = dns.message.make_query(name, "TXT", use_edns=0)
        try:
            async with time_limit(_QUERY_SECONDS):
                answer, _ = await dns.asyncquery.udp_with_fallback(query, server.address, port=server.port)
        except (dns.exception.DNSException, OSError, EOFError) as error:
            logger.debug("%s does not answer for %s: %r", server, name, error)
            return None
        # A server that is neither authoritative nor recursive only refers to other servers.
        knows = answer.flags & (dns.flags.AA | dns.flags.RA)
        if not knows or answer.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
            return None
        texts = (one for found in answer.answer if found.rdtype == query.question[0].rdtype for one in found)
        return {b"".join(one.strings).decode(errors="replace") for one in texts}


def _text(name: dns.name.Name) -> str:
    return name.to_text(omit_final_dot=True).lower()
