"""Answers queries: from the cluster's zone if the name is in it, and otherwise from upstream servers.

The names of services on the networks of stacks (see `stack_networks`) are a third source. Those without a
dot are answered at once, and so are the aliases of the pod's own namespace, which it would also find through
its search domains. Other names with a dot are tried last, after the upstream servers have been asked. So no
stack can take over a name of the cluster or of the internet for others.

`client` is always the address from which the query came. The answer for a stack's service depends on it.
"""

from __future__ import annotations

from collections.abc import Callable

import dns.flags
import dns.name
import dns.rcode
import dns.rdtypes.ANY.CNAME
import dns.rdtypes.IN.SRV
import dns.rrset
from dns.message import Message
from dns.name import Name
from dns.rdata import Rdata
from dns.rdatatype import AAAA, ANY, CNAME, SOA, SRV, A, RdataType

from h9s.proxy.dns.answer_cache import Answer, Question
from h9s.proxy.dns.messages import record_set, reply_to
from h9s.proxy.dns.records import services_domain
from h9s.proxy.dns.stack_networks import SharedNames
from h9s.proxy.dns.upstream import Upstream, UpstreamError
from h9s.proxy.dns.zone import TTL_SECONDS, LookupResult, Outcome, Zone

#: The longest chain of CNAME records (Services of type ExternalName) to follow.
_MAX_CNAMES = 8
#: With more SRV records than this, a response has no addresses of their targets.
_MAX_WITH_ADDRESSES = 100


class Resolver:
    """The source of responses, which asks the cluster's zone or upstream servers."""

    def __init__(
        self,
        zone: Zone,
        upstream: Upstream,
        own_upstream: Callable[[str], Upstream | None] = lambda _: None,
        shared: SharedNames | None = None,
    ) -> None:
        """Make a resolver.

        `own_upstream` takes a client's address. If that pod has its own name servers, it returns them, and
        they replace `upstream`.
        """
        self._upstream_of: Callable[[str], Upstream] = lambda client: own_upstream(client) or upstream
        #: The cluster's records; may be replaced.
        self.zone = zone
        self.shared = shared or SharedNames()
        #: Whether the zone is complete. Until then the answer is SERVFAIL, never "no such name".
        self.is_ready = False

    def answer_now(self, query: Message, client: str = "") -> Message | None:
        """Return the response, if it needs no query to an upstream server; else None."""
        question = query.question[0]
        name, kind = question.name, question.rdtype
        found = self.zone.lookup(name, kind)
        if name not in self.zone and (reply := self._answer_bare(query, client, found)):
            return reply
        if (rehearsal := self.shared.rehearsal_of(client)) is not None:
            return self._answer_rehearsal(query, client, found, rehearsal)
        if found.outcome is Outcome.NOT_IN_ZONE:
            # Other records of such a name, such as TXT, are still those of the internet.
            is_address = self.is_ready and kind in (A, AAAA)
            if is_address and (targets := self.shared.find_own_alias(_text(name), client)):
                return self._for_one_client(query, self._lookup_all(targets, kind))
            known = self._upstream_of(client).known(_question(query, name, kind))
            return None if known is None else self._after_upstream(query, client, known)
        if not self.is_ready:
            return reply_to(query, dns.rcode.SERVFAIL)
        reply, external_name = self._answer_from_zone(query, name, kind, found)
        if external_name is None:
            return reply
        known = self._upstream_of(client).known(_question(query, external_name, kind))
        return None if known is None else _appended(reply, known)

    async def answer(self, query: Message, client: str = "") -> Message:
        """Return the response, if necessary from an upstream server; SERVFAIL if none answers."""
        if (reply := self.answer_now(query, client)) is not None:
            return reply
        question = query.question[0]
        name, kind = question.name, question.rdtype
        found = self.zone.lookup(name, kind)
        reply, external_name = reply_to(query), None
        if found.outcome is not Outcome.NOT_IN_ZONE:
            reply, external_name = self._answer_from_zone(query, name, kind, found)
        try:
            answer = await self._upstream_of(client).ask(_question(query, external_name or name, kind))
        except UpstreamError:
            answer = Answer(dns.rcode.SERVFAIL)
            external_name = None
        return (
            self._after_upstream(query, client, answer) if external_name is None else _appended(reply, answer)
        )

    def _answer_bare(self, query: Message, client: str, found: LookupResult) -> Message | None:
        """Return the response if the query is for the name of a stack's service, and otherwise None.

        The name may stand alone, or have the pod's first search domain appended. `found` is what the zone
        says.
        """
        question = query.question[0]
        # For `db.shop.svc.DOMAIN`, these are `db` and `shop`. For a name of another form, both are "".
        bare, namespace = self.zone.searched(question.name)
        # A name without a dot has two labels, because the root counts as one.
        if len(question.name) == 2 and question.rdtype in (A, AAAA):
            bare = _text(question.name)
        if not self.shared.knows(bare):
            return None
        if not (self.is_ready and self.shared.is_ready):
            return reply_to(query, dns.rcode.SERVFAIL)
        if targets := self.shared.find(bare, client, namespace):
            return self._for_one_client(query, self._lookup_all(targets, question.rdtype))
        # Another pod may get another answer for this name, so the zone's answer must not be cached either.
        return self._for_one_client(query, found) if namespace else None

    def _answer_rehearsal(self, query: Message, client: str, found: LookupResult, namespace: str) -> Message:
        """Return the response for a pod of a rehearsal. It learns only the names of its own namespace, and
        nothing is forwarded for it.

        `namespace` is "" if the client may also be another pod. It then gets the names of the zone, and has
        to ask again for any other.
        """
        question = query.question[0]
        if not self.is_ready or (not namespace and found.outcome is Outcome.NOT_IN_ZONE):
            return reply_to(query, dns.rcode.SERVFAIL)
        origin = services_domain(self.zone.domain)
        if not namespace or question.name.is_subdomain(dns.name.from_text(namespace, origin)):
            return self._for_one_client(query, found)
        if targets := self.shared.find(_text(question.name), client, dotted_aliases=True):
            return self._for_one_client(query, self._lookup_all(targets, question.rdtype))
        return reply_to(query, dns.rcode.NXDOMAIN)

    def _after_upstream(self, query: Message, client: str, answer: Answer) -> Message:
        """Return the response for an upstream answer. If that is an error, the name may still be that of a
        stack's service."""
        question = query.question[0]
        if answer.rcode != dns.rcode.NOERROR and not answer.answer and self.is_ready and self.shared.is_ready:
            # An alias with a dot can be any name of the internet. So it counts only if an upstream server
            # says that the name does not exist, and not if the servers merely fail.
            is_free = answer.rcode == dns.rcode.NXDOMAIN
            if targets := self.shared.find(_text(question.name), client, dotted_aliases=is_free):
                return self._for_one_client(query, self._lookup_all(targets, question.rdtype))
        return _forwarded(query, answer)

    def _lookup_all(self, targets: list[str], kind: RdataType) -> LookupResult:
        """Return the records of all these Services together. Their names are such as `web.shop`."""
        origin = services_domain(self.zone.domain)
        found = [self.zone.lookup(dns.name.from_text(each, origin), kind) for each in targets]
        records = tuple(record for each in found for record in each.records)
        return LookupResult(Outcome.FOUND, records) if records else found[0]

    def _for_one_client(self, query: Message, found: LookupResult) -> Message:
        """Return a response that is not authoritative. `packet_cache` keeps only authoritative ones, so no
        other client gets it."""
        reply, _ = self._answer_from_zone(query, query.question[0].name, query.question[0].rdtype, found)
        reply.flags &= ~dns.flags.AA
        return reply

    def _answer_from_zone(
        self, query: Message, name: Name, kind: RdataType, found: LookupResult
    ) -> tuple[Message, Name | None]:
        """Return the response, and the name outside the zone that a CNAME points to, which still must be
        resolved."""
        reply = reply_to(query, authoritative=True)
        for _ in range(_MAX_CNAMES):
            if found.outcome is Outcome.NOT_IN_ZONE:
                return reply, name
            if found.outcome is not Outcome.FOUND:
                if found.outcome is Outcome.NX_DOMAIN:
                    reply.set_rcode(dns.rcode.NXDOMAIN)
                apex = self.zone.apex(name) or self.zone.domain
                reply.authority.append(record_set(apex, SOA, TTL_SECONDS, [self.zone.soa()]))
                return reply, None
            reply.answer += _record_sets(name, found.records)
            target = found.records[0]
            if kind in (CNAME, ANY) or target.rdtype != CNAME:
                self._add_addresses(reply, found.records)
                return reply, None
            name = _target(target)
            found = self.zone.lookup(name, kind)
        return reply_to(query, dns.rcode.SERVFAIL), None

    def _add_addresses(self, reply: Message, records: tuple[Rdata, ...]) -> None:
        """Add the addresses of SRV records' targets: clients need them next."""
        if len(records) > _MAX_WITH_ADDRESSES:
            # They would not fit.
            return
        targets = dict.fromkeys(_target(record) for record in records if record.rdtype == SRV)
        for target in targets:
            for kind in (A, AAAA):
                found = self.zone.lookup(target, kind)
                if found.outcome is Outcome.FOUND and found.records[0].rdtype == kind:
                    reply.additional.append(record_set(target, kind, TTL_SECONDS, found.records))


def _text(name: Name) -> str:
    return name.to_text(omit_final_dot=True).lower()


def _record_sets(name: Name, records: tuple[Rdata, ...]) -> list[dns.rrset.RRset]:
    kinds = dict.fromkeys(record.rdtype for record in records)
    return [
        record_set(name, kind, TTL_SECONDS, [one for one in records if one.rdtype == kind]) for kind in kinds
    ]


def _target(record: Rdata) -> Name:
    """Return the name that a CNAME or SRV record points to."""
    assert isinstance(record, dns.rdtypes.IN.SRV.SRV | dns.rdtypes.ANY.CNAME.CNAME)
    return record.target


def _question(query: Message, name: Name, kind: RdataType) -> Question:
    dnssec = bool(query.ednsflags & dns.flags.DO)
    return Question(name, kind, dnssec, bool(query.flags & dns.flags.CD))


def _forwarded(query: Message, answer: Answer) -> Message:
    reply = reply_to(query, answer.rcode)
    if answer.authentic and (query.ednsflags & dns.flags.DO or query.flags & dns.flags.AD):
        reply.flags |= dns.flags.AD
    reply.answer = list(answer.answer)
    reply.authority = list(answer.authority)
    return reply


def _appended(reply: Message, answer: Answer) -> Message:
    """Add an upstream answer for the name that a Service's CNAME points to.

    The response is no longer authoritative.
    """
    reply.flags &= ~dns.flags.AA
    reply.set_rcode(answer.rcode)
    reply.answer.extend(answer.answer)
    reply.authority.extend(answer.authority)
    return reply
