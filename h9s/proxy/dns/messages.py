"""Parses DNS queries and writes responses. Invalid queries get their error response here; responses are
truncated to the allowed size. No I/O."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from itertools import islice

import dns.edns
import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rrset
from dns.message import Message
from dns.name import Name
from dns.rcode import Rcode
from dns.rdata import Rdata
from dns.rdataclass import IN
from dns.rdatatype import AXFR, IXFR, OPT, SOA, TSIG, RdataType

logger = logging.getLogger(__name__)

#: The longest UDP response that is not fragmented on usual networks.
UDP_PAYLOAD = 1232
_MIN_PAYLOAD = 512
_HEADER_BYTES = 12
#: In bytes: a compressed name, type, class, TTL and length.
_MIN_RECORD_BYTES = 12
# Bits in the third and the fourth byte of the header.
_RESPONSE_BIT = 0x80
_OPCODE_AND_RD_BITS = 0x79
_RECURSION_AVAILABLE_BIT = 0x80
_RCODE_BITS = 0x0F
_REFUSED_TYPES = (AXFR, IXFR, OPT, TSIG)


class RefusedError(Exception):
    """A query is invalid or refused. `reply` is the error response, or empty if none is to be sent."""

    def __init__(self, reply: bytes, rcode: Rcode) -> None:
        super().__init__(dns.rcode.to_text(rcode))
        self.reply = reply
        self.rcode = rcode


def read_query(wire: bytes) -> Message:
    """Return a query with one question of class IN. Raises RefusedError for everything else."""
    if len(wire) < _HEADER_BYTES or wire[2] & _RESPONSE_BIT:
        # A response gets no reply, because two servers that answer each other's responses would never
        # stop.
        raise RefusedError(b"", dns.rcode.FORMERR)
    try:
        query = dns.message.from_wire(wire, continue_on_error=False)
        opcode = query.opcode()
    except (dns.exception.DNSException, ValueError, IndexError, OverflowError) as error:
        logger.debug("malformed query: %r", error)
        raise RefusedError(bare_reply(wire, dns.rcode.FORMERR), dns.rcode.FORMERR) from None
    if opcode != dns.opcode.QUERY:
        raise _refused(query, wire, dns.rcode.NOTIMP)
    if len(query.question) != 1:
        raise _refused(query, wire, dns.rcode.FORMERR)
    # Only version 0 of EDNS is supported. A query without EDNS has -1 here.
    if query.edns > 0:
        raise _refused(query, wire, dns.rcode.BADVERS)
    question = query.question[0]
    if question.rdclass != IN or question.rdtype in _REFUSED_TYPES:
        raise _refused(query, wire, dns.rcode.REFUSED)
    return query


def reply_to(query: Message, rcode: Rcode = dns.rcode.NOERROR, *, authoritative: bool = False) -> Message:
    """Return a response without records."""
    reply = dns.message.make_response(query, recursion_available=True, our_payload=UDP_PAYLOAD, pad=0)
    if authoritative:
        reply.flags |= dns.flags.AA
    reply.set_rcode(rcode)
    return reply


def record_set(name: Name, kind: RdataType, ttl: int, records: Iterable[Rdata]) -> dns.rrset.RRset:
    """Return the records of one type at one name."""
    found = dns.rrset.RRset(name, IN, kind)
    for record in records:
        found.add(record, ttl)
    return found


def to_wire(reply: Message, *, limit: int) -> bytes:
    """Return the response in at most `limit` bytes, with the records in random order.

    If the records do not fit, the response is marked as truncated. It still has as many records as possible,
    because some programs never retry over TCP.
    """
    # Do not serialize records that cannot fit: a Service may have thousands of endpoints.
    max_records = limit // _MIN_RECORD_BYTES
    if sum(map(len, reply.answer)) <= max_records:
        try:
            return reply.to_wire(max_size=limit)
        except dns.exception.TooBig:
            reply.additional = []
        try:
            return reply.to_wire(max_size=limit)
        except dns.exception.TooBig:
            pass
    reply.flags |= dns.flags.TC
    reply.additional, reply.authority = [], []
    if reply.answer:
        last = reply.answer.pop()
        size = min(len(last), max_records)
        while size > 1:
            # Try again with three quarters of the records.
            size = size * 3 // 4
            reply.answer.append(record_set(last.name, last.rdtype, last.ttl, islice(last, size)))
            try:
                return reply.to_wire(max_size=limit)
            except dns.exception.TooBig:
                reply.answer.pop()
    return reply.to_wire(max_size=limit, prefer_truncation=True)


def udp_limit(query: Message) -> int:
    """Return the maximum size of a UDP response to this query."""
    # The query has no EDNS, and so names no size.
    if query.edns < 0:
        return _MIN_PAYLOAD
    return min(max(query.payload, _MIN_PAYLOAD), UDP_PAYLOAD)


def negative_ttl(authority: Iterable[dns.rrset.RRset]) -> int | None:
    """Return how long a negative answer may be cached (RFC 2308), or None if it must not be."""
    for one in authority:
        if one.rdtype == SOA:
            return min([one.ttl, *(int(record.minimum) for record in one)])
    return None


def _refused(query: Message, wire: bytes, rcode: Rcode) -> RefusedError:
    try:
        return RefusedError(reply_to(query, rcode).to_wire(), rcode)
    except (dns.exception.DNSException, ValueError):
        return RefusedError(bare_reply(wire, rcode), rcode)


def bare_reply(wire: bytes, rcode: Rcode) -> bytes:
    """Return a response that is only a header, with the query's id, opcode and RD flag."""
    return (
        wire[:2]
        + bytes(
            [_RESPONSE_BIT | wire[2] & _OPCODE_AND_RD_BITS, _RECURSION_AVAILABLE_BIT | rcode & _RCODE_BITS]
        )
        + bytes(8)
    )
