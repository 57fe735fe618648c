"""Changes records by signed dynamic updates (RFC 2136), as BIND, Knot and PowerDNS take them.

Lexicon's provider for this ignores the server's answer, so a refused update would seem to have worked.
"""

from __future__ import annotations

from collections.abc import Sequence

import dns.asyncquery
import dns.exception
import dns.name
import dns.rcode
import dns.tsig
import dns.update

from h9s.api.ingress.acme_dns import SECRET, DnsError, DnsSettings, tsig_access
from h9s.concurrency.time_limit import time_limit
from h9s.ingress.acme.dns01.zones import Record

NAME = "rfc2136"
_SECONDS = 20.0
_TTL = 60


async def change(settings: DnsSettings, zone: str, records: Sequence[Record], *, remove: bool) -> None:
    """Add or remove all of the records, or none. Raises DnsError."""
    server, key = tsig_access(settings.options)
    update = dns.update.UpdateMessage(zone, keyring=key)
    for name, value in records:
        if remove:
            update.delete(f"{name}.", "TXT", f'"{value}"')
        else:
            update.add(f"{name}.", settings.ttl or _TTL, "TXT", f'"{value}"')
    try:
        async with time_limit(_SECONDS):
            answer = await dns.asyncquery.tcp(update, server.address, port=server.port)
    except dns.tsig.PeerBadTime:
        raise DnsError(f"the clocks of {server} and this machine differ too much for a signature") from None
    except dns.tsig.PeerError:
        raise DnsError(f"{server} does not accept the key of {SECRET}") from None
    except (dns.exception.DNSException, OSError, EOFError) as error:
        raise DnsError(f"no valid answer from {server} ({type(error).__name__})") from None
    if answer.rcode() != dns.rcode.NOERROR:
        code = dns.rcode.to_text(answer.rcode())
        raise DnsError(f"{server} answers {code}: it must have the zone, and let the key change this record")
