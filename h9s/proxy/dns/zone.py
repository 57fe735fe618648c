"""The cluster's DNS zone: the records of all Services, by name. No I/O.

Each record has owners (a Service, or one of its slices). An owner's records are replaced together, at a cost
that does not depend on the size of the zone.
"""

from __future__ import annotations

import ipaddress
from collections import Counter, defaultdict
from collections.abc import Iterable
from enum import Enum
from typing import NamedTuple, TypeAlias

import dns.name
import dns.rdtypes.ANY.NS
import dns.rdtypes.ANY.SOA
import dns.rdtypes.ANY.TXT
from dns.name import Name
from dns.rdata import Rdata
from dns.rdataclass import IN
from dns.rdatatype import ANY, CNAME, NS, SOA, TXT, RdataType
from dns.reversename import ipv4_reverse_domain

from h9s.proxy.dns.records import Records, address_record, services_domain

#: The version of Kubernetes' DNS specification.
SCHEMA_VERSION = "1.1.0"
#: The TTL of positive and negative answers, in seconds.
TTL_SECONDS = 5
#: Identifies who has set some records. For a Service, it begins with its namespace and name.
Owner: TypeAlias = tuple[str, ...]
#: A name's labels in lower case, which dictionaries compare much faster than names.
_Key: TypeAlias = tuple[bytes, ...]
_RecordsByType: TypeAlias = dict[RdataType, tuple[Rdata, ...]]

#: The owner of the zone's own records, such as that of its name server.
_APEX: Owner = ()


class Outcome(Enum):
    """The result of a lookup."""

    FOUND = "found"
    #: The name exists, but has no records of this type.
    NO_DATA = "no data"
    NX_DOMAIN = "no such name"
    #: Upstream servers must be asked.
    NOT_IN_ZONE = "not in zone"


class LookupResult(NamedTuple):
    """The records of a lookup. They may be a CNAME instead of the requested type."""

    outcome: Outcome
    records: tuple[Rdata, ...] = ()


class Zone:
    """The names of one cluster."""

    def __init__(self, *, domain: str, dns_address: str, ranges: Iterable[str] = ()) -> None:
        """Make a zone without Services.

        `ranges` are the addresses of pods and Services, such as "10.96.0.0/16". The zone includes their
        reverse names.
        """
        self.domain = dns.name.from_text(domain)
        #: Increases with every change.
        self.version = 0
        self._domain_key = _key(self.domain)
        #: The reverse domains of the cluster's address ranges.
        self._reverse = frozenset(key for text in ranges for key in _reverse_domains(text))
        #: The records of each owner, by name.
        self._owned: dict[Owner, dict[_Key, _RecordsByType]] = {}
        #: The records at each name, by their owners.
        self._at: defaultdict[_Key, dict[Owner, _RecordsByType]] = defaultdict(dict)
        #: For each domain, the number of names below it that have records. Such a domain exists too.
        self._names_below: Counter[_Key] = Counter()
        self._pods = Name((b"pod", *self.domain.labels))
        #: Names that exist even if there is nothing below them.
        self._always = {
            self._domain_key,
            _key(self._pods),
            _key(services_domain(self.domain)),
            *self._reverse,
        }
        self._server = Name((b"ns", b"dns", *self.domain.labels))
        self.replace(_APEX, self._apex_records(dns_address))

    def replace(self, owner: Owner, records: Records) -> None:
        """Replace an owner's records; without records, remove the owner."""
        old = self._owned.pop(owner, {})
        new = {_key(name): by_type for name, by_type in records.items()}
        if new:
            self._owned[owner] = new
        if old == new:
            return
        self.version += 1
        for key in old.keys() - new.keys():
            del self._at[key][owner]
            if not self._at[key]:
                del self._at[key]
                self._names_below.subtract(self._above(key))
                for above in self._above(key):
                    if not self._names_below[above]:
                        del self._names_below[above]
        for key, by_type in new.items():
            if key not in self._at:
                self._names_below.update(self._above(key))
            self._at[key][owner] = by_type

    def __len__(self) -> int:
        """Return the number of names with records."""
        return len(self._at)

    def __contains__(self, name: Name) -> bool:
        """Return whether the name has records."""
        return _key(name) in self._at

    def searched(self, name: Name) -> tuple[str, str]:
        """Return NAME and NAMESPACE of `NAME.NAMESPACE.svc.DOMAIN`, or two empty texts for other names.

        When a program in a pod looks up a bare NAME, its search path makes it ask for this form first.
        """
        key = _key(name)
        if key[2:] != (b"svc", *self._domain_key):
            return "", ""
        return key[0].decode("ascii", "replace"), key[1].decode("ascii", "replace")

    def soa(self) -> Rdata:
        """Return the SOA record, which has the TTL of negative answers."""
        return dns.rdtypes.ANY.SOA.SOA(
            IN,
            SOA,
            self._server,
            Name((b"hostmaster", *self.domain.labels)),
            serial=self.version & 0xFFFFFFFF,
            refresh=7200,
            retry=1800,
            expire=86400,
            minimum=TTL_SECONDS,
        )

    def apex(self, name: Name) -> Name | None:
        """Return the apex (the top domain) of the name's zone, which is the cluster's domain or a reverse
        domain. Return None for a name outside the zone."""
        labels = self._labels_of_apex(_key(name))
        return name.split(labels)[1] if labels else None

    def lookup(self, name: Name, kind: RdataType) -> LookupResult:
        """Return the records of a type (ANY: of all types) at a name, case-insensitively."""
        key = _key(name)
        there = self._at.get(key)
        if there is not None:
            return _of_type(self._without_aliases(key, there), kind)
        if not self._labels_of_apex(key):
            return LookupResult(Outcome.NOT_IN_ZONE)
        if key in self._always:
            return LookupResult(Outcome.NO_DATA)
        if name.is_subdomain(self._pods):
            return self._pod(name, kind)
        return LookupResult(Outcome.NO_DATA if self._names_below[key] else Outcome.NX_DOMAIN)

    def _without_aliases(self, key: _Key, there: dict[Owner, _RecordsByType]) -> Iterable[_RecordsByType]:
        """Return the records at a name. If it is the name of one Service and an alias of others, that
        Service wins.
        """
        if len(there) == 1:
            return there.values()
        # This is the label SERVICE of a name that ends in SERVICE.NAMESPACE.svc.DOMAIN. It is compared with
        # the second part of each owner, which is the name of its Service.
        service = tuple(label.decode("ascii", "replace") for label in key[: -len(self._domain_key) - 2][-1:])
        return [by_type for owner, by_type in there.items() if owner[1:2] == service] or there.values()

    def _pod(self, name: Name, kind: RdataType) -> LookupResult:
        """Look up a name such as `10-244-1-7.default.pod.cluster.local`.

        It resolves to that address, even if no pod has it.
        """
        labels = name.relativize(self._pods).labels
        if len(labels) == 1:
            # The zone does not know which namespaces exist.
            return LookupResult(Outcome.NO_DATA)
        record = _undashed(labels[0].decode("ascii", "replace")) if len(labels) == 2 else None
        if record is None:
            return LookupResult(Outcome.NX_DOMAIN)
        return (
            LookupResult(Outcome.FOUND, (record,))
            if kind in (record.rdtype, ANY)
            else LookupResult(Outcome.NO_DATA)
        )

    def _apex_records(self, dns_address: str) -> Records:
        version = Name((b"dns-version", *self.domain.labels))
        records: Records = {
            self.domain: {NS: (dns.rdtypes.ANY.NS.NS(IN, NS, self._server),)},
            version: {TXT: (dns.rdtypes.ANY.TXT.TXT(IN, TXT, [SCHEMA_VERSION]),)},
        }
        address = address_record(dns_address)
        if address is not None:
            records[self._server] = {address.rdtype: (address,)}
        return records

    def _labels_of_apex(self, key: _Key) -> int:
        """Return how many of the name's labels belong to its apex, or 0 if the name is not in the zone."""
        if key[-len(self._domain_key) :] == self._domain_key:
            return len(self._domain_key)
        if key[-len(_REVERSE) :] == _REVERSE:
            for count in range(len(_REVERSE), len(key) + 1):
                if key[-count:] in self._reverse:
                    return count
        return 0

    def _above(self, key: _Key) -> list[_Key]:
        """Return the domains between a name and its apex; none for names outside the zone."""
        labels = self._labels_of_apex(key)
        return [key[start:] for start in range(1, len(key) - labels + 1)] if labels else []


def _key(name: Name) -> _Key:
    return tuple([label.lower() for label in name.labels])


_REVERSE = _key(ipv4_reverse_domain)


def _of_type(owned: Iterable[_RecordsByType], kind: RdataType) -> LookupResult:
    records: dict[Rdata, None] = {}
    for by_type in owned:
        if kind is ANY:
            records.update(dict.fromkeys(record for some in by_type.values() for record in some))
        else:
            records.update(dict.fromkeys(by_type.get(kind, by_type.get(CNAME, ()))))
    return LookupResult(Outcome.FOUND, tuple(records)) if records else LookupResult(Outcome.NO_DATA)


def _undashed(label: str) -> Rdata | None:
    """Return the address record for a label such as `10-244-1-7`, or None if it is no address."""
    if label.count("-") == 3 and (record := address_record(label.replace("-", "."))) is not None:
        return record
    return address_record(label.replace("-", ":"))


def _reverse_domains(text: str) -> list[_Key]:
    """Return the reverse domains of an address range.

    A reverse domain stands for whole bytes of an address, so one range may need up to 128 domains.
    """
    try:
        network = ipaddress.ip_network(text, strict=False)
    except ValueError:
        return []
    if network.version != 4 or not network.prefixlen:
        return []
    bytes_ = (network.prefixlen + 7) // 8
    domains = []
    for subnet in network.subnets(new_prefix=bytes_ * 8):
        parts = subnet.network_address.packed[:bytes_]
        domains.append((*(str(part).encode() for part in reversed(parts)), *_REVERSE))
    return domains
