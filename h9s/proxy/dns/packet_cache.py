"""A cache of complete responses from the cluster's own records, by the bytes of the query: most queries
repeat.

A response with several records is stored several times, each in a different order, so that load still spreads
over them. Every change of the records empties the cache.
"""

from __future__ import annotations

from typing import NamedTuple

import dns.flags
import dns.rcode
from dns.message import Message

from h9s.proxy.dns import metrics
from h9s.proxy.dns.resolver import Resolver

#: The most orders of its records in which one response is stored.
_ORDERS = 8
_MAX_QUERIES = 4_096
#: Longer queries are not cached. Ordinary programs send none, and an attacker could fill the memory with
#: them.
_MAX_QUERY_BYTES = 512


class _Responses(NamedTuple):
    """The responses to one query. They are stored without their first two bytes, which are the DNS id."""

    #: The same response several times, each with its records in a random order.
    variants: list[bytes]
    #: How many variants are collected before they are used.
    orders: int
    rcode: str


class PacketCache:
    """Responses by the query's bytes without its id."""

    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        #: The versions of the records that the stored responses were made from.
        self._state: object = None
        self._responses: dict[bytes, _Responses] = {}
        #: Counts the hits, and so selects the next variant.
        self._turn = 0

    def get(self, wire: bytes) -> bytes | None:
        """Return the response to a UDP query, if all its variants are stored; else None."""
        zone = self._resolver.zone
        state = (zone, zone.version, self._resolver.shared.version, self._resolver.is_ready)
        if state != self._state:
            self._responses.clear()
            self._state = state
            return None
        found = self._responses.get(wire[2:])
        if found is None or len(found.variants) < found.orders:
            return None
        self._turn += 1
        metrics.QUERIES.labels("udp", found.rcode).inc()
        return wire[:2] + found.variants[self._turn % found.orders]

    def put(self, query: bytes, response: bytes, message: Message) -> None:
        """Store a response if it is authoritative. `response` is `message` in its serialized form.

        Other responses cannot be reused: they depend on who asks, or their TTL decreases.
        """
        if not message.flags & dns.flags.AA or len(query) > _MAX_QUERY_BYTES:
            return
        found = self._responses.get(query[2:])
        if found is None:
            if len(self._responses) >= _MAX_QUERIES:
                self._responses.clear()
            records = max((len(one) for one in message.answer), default=1)
            found = _Responses([], min(records, _ORDERS), dns.rcode.to_text(message.rcode()))
            self._responses[query[2:]] = found
        found.variants.append(response[2:])
