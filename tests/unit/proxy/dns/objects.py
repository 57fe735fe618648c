"""Services and endpoints for tests of names."""

from __future__ import annotations

from collections.abc import Iterable

from dns.name import Name
from dns.rdata import Rdata

from h9s._pb import services_pb2
from h9s.proxy.dns.records import Records, address_record, service_records, slice_records


def texts(records: Iterable[Rdata]) -> list[str]:
    return sorted(record.to_text() for record in records)


def address(text):
    """An address' record."""
    record = address_record(text)
    assert record is not None
    return record


def all_records(of: services_pb2.Service, slices: Iterable[services_pb2.EndpointSlice], *, domain: Name):
    """A service's own and those of its slices."""
    found: Records = {}
    for part in (service_records(of, domain=domain), *(slice_records(of, s, domain=domain) for s in slices)):
        for name, kinds in part.items():
            for kind, records in kinds.items():
                there = found.setdefault(name, {})
                there[kind] = tuple(dict.fromkeys([*there.get(kind, ()), *records]))
    return found
