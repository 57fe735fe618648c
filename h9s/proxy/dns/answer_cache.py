"""The cache for answers of upstream name servers; they are kept for their TTL. No I/O."""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple

import dns.rcode
import dns.rrset
from dns.message import Message
from dns.name import Name
from dns.rcode import Rcode
from dns.rdatatype import OPT, RdataType

from h9s.clock import Clock
from h9s.proxy.dns.messages import negative_ttl

# The longest times in the cache, in seconds. They are short because nobody can flush this cache by hand.
_MAX_TTL = 300
_MAX_NEGATIVE_TTL = 30


class Question(NamedTuple):
    """The question of a DNS query. Names compare case-insensitively."""

    name: Name
    kind: RdataType
    #: Whether the client asks for DNSSEC signatures.
    dnssec: bool = False
    #: Whether the client checks the signatures itself.
    checking_disabled: bool = False


class Answer(NamedTuple):
    """The answer of an upstream server."""

    rcode: Rcode
    answer: tuple[dns.rrset.RRset, ...] = ()
    authority: tuple[dns.rrset.RRset, ...] = ()
    #: Whether the server says that it has verified the answer with DNSSEC.
    authentic: bool = False


def answer_of(reply: Message) -> Answer:
    """Return the answer in a server's reply."""
    authentic = bool(reply.flags & dns.flags.AD)
    return Answer(reply.rcode(), tuple(reply.answer), tuple(reply.authority), authentic)


def ttl_of(answer: Answer) -> int:
    """Return for how many seconds an answer may be cached, which is 0 if it must not be."""
    if answer.rcode == dns.rcode.NOERROR and answer.answer:
        return max(0, min(_MAX_TTL, *(one.ttl for one in (*answer.answer, *answer.authority))))
    if answer.rcode in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        return max(0, min(_MAX_NEGATIVE_TTL, negative_ttl(answer.authority) or 0))
    return 0


def aged(answer: Answer, seconds: int) -> Answer:
    """Return a copy of the answer with its TTLs reduced by the time in the cache."""
    return answer._replace(
        answer=tuple(_aged(one, seconds) for one in answer.answer),
        authority=tuple(_aged(one, seconds) for one in answer.authority if one.rdtype != OPT),
    )


class AnswerCache:
    """An LRU cache of upstream answers."""

    def __init__(self, clock: Clock, *, capacity: int = 10_000) -> None:
        self._clock = clock
        self._capacity = capacity
        #: The answer, when it arrived, and when it expires; the least recently used one is first.
        self._answers: OrderedDict[Question, tuple[Answer, float, float]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._answers)

    def get(self, question: Question) -> Answer | None:
        """Return the answer with its remaining TTL; None if it is unknown or expired."""
        found = self._answers.get(question)
        if found is None:
            return None
        answer, since, until = found
        now = self._clock.monotonic()
        if now >= until:
            del self._answers[question]
            return None
        self._answers.move_to_end(question)
        return aged(answer, int(now - since))

    def put(self, question: Question, answer: Answer) -> None:
        """Store an answer, if its TTL allows that."""
        seconds = ttl_of(answer)
        if not seconds:
            return
        now = self._clock.monotonic()
        self._answers[question] = (answer, now, now + seconds)
        self._answers.move_to_end(question)
        if len(self._answers) > self._capacity:
            self._answers.popitem(last=False)


def _aged(records: dns.rrset.RRset, seconds: int) -> dns.rrset.RRset:
    copy: dns.rrset.RRset = records.copy()
    copy.ttl = max(0, records.ttl - seconds)
    return copy
