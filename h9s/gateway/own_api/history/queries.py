"""Reads which objects and which revisions a request for the history selects."""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass

from h9s._pb import api_pb2, history_pb2
from h9s.api.custom_resources import versions
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.fields import FieldSelector
from h9s.api.kinds import KINDS, Kind, find_kind
from h9s.client import Client
from h9s.client.objects.history import Point
from h9s.client.operations import key_of
from h9s.errors import CompactedError, FutureRevisionError, InvalidError, UsageError
from h9s.gateway.own_api.answers import Document, metadata_filter
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request
from h9s.presentation.history import FREQUENT_KINDS, PointInTime, parse_revision_or_time

OLDEST, LATEST = "oldest", "latest"
_FIELDS = ("from", "to", "kind", "name", "author", "all", "status")
_INTERNAL_KINDS = frozenset((kind.group, kind.kind) for kind in KINDS if kind.internal)
#: `latest` is looked up this far in the future, because the cluster's clock may be ahead of the gateway's.
_ANY_CLOCK_SECONDS = 365 * 86400.0


@dataclass(frozen=True)
class Query:
    """The field selector of a list of revisions or diffs."""

    #: The selected object or collection. A key without a kind means all kinds.
    key: api_pb2.ObjectKey
    #: The selected namespace, or "" for all.
    namespace: str
    #: The kinds whose changes are left out, each as its group and name.
    skipped_kinds: frozenset[tuple[str, str]]
    #: Whose changes are selected, or "" for everybody's.
    author: str
    #: Whether changes of the status are shown.
    with_status: bool
    #: `from` and `to` as they are written; "" if they are not.
    start: str
    end: str
    #: Whether a Revision or a Diff matches the request's other selectors, such as `metadata.name`.
    matches: Callable[[Document], bool]

    @classmethod
    async def of(cls, request: ApiRequest) -> Query:
        """Read the request's field selector. Raises StatusError, and InvalidError for an unknown kind."""
        matches = metadata_filter(request, _FIELDS)
        fields = selected_fields(request, _FIELDS)
        key = api_pb2.ObjectKey()
        name = fields.get("name", "")
        namespace = request.namespace
        skipped = _INTERNAL_KINDS if _flag(fields, "all", False) else _INTERNAL_KINDS | FREQUENT_KINDS
        if "kind" in fields:
            kind = await find_any_kind(request.client, fields["kind"])
            if name and kind.namespaced and not namespace:
                raise bad_request("an object's name is unique only in its namespace: name one")
            key = key_of(kind, name, namespace)
            namespace, skipped = key.namespace, frozenset()
        elif name:
            raise bad_request("the field selector name needs kind")
        start = fields.get("from", "")
        end = fields.get("to", "")
        author = fields.get("author", "")
        with_status = _flag(fields, "status", True)
        return cls(key, namespace, skipped, author, with_status, start, end, matches)

    @property
    def filter(self) -> history_pb2.HistoryFilter | None:
        """What the apiserver can leave out."""
        if self.key.kind:
            return None
        skipped = [api_pb2.ObjectKey(group=group, kind=kind) for group, kind in sorted(self.skipped_kinds)]
        return history_pb2.HistoryFilter(namespace=self.namespace, skipped_kinds=skipped)

    def selects(self, key: api_pb2.ObjectKey, author: str) -> bool:
        """Return whether a change is asked for."""
        return (
            (key.group, key.kind) not in self.skipped_kinds
            and self.namespace in ("", key.namespace)
            # A revision that renews several Leases names all their holders.
            and self.author in ("", author, *author.split(", "))
        )


def selected_fields(request: ApiRequest, names: Container[str]) -> dict[str, str]:
    """Return the values that the field selector gives to these fields. Raises StatusError."""
    fields: dict[str, str] = {}
    for each in FieldSelector.parse(request.query.get("fieldSelector", "")).requirements:
        if each.path not in names:
            continue
        if not each.equal or each.path in fields:
            raise bad_request(f"the field selector takes {each.path} once, with =")
        fields[each.path] = each.value
    return fields


def _flag(fields: dict[str, str], name: str, default: bool) -> bool:
    if fields.get(name, "true") not in ("true", "false"):
        raise bad_request(f"the field selector {name} is true or false, not {fields[name]!r}")
    return fields[name] == "true" if name in fields else default


async def find_any_kind(client: Client, name: str) -> Kind:
    """Return the kind of `deploy` or `widgets.example.com`; a custom one in its preferred version, with its
    schema. Raises InvalidError."""
    try:
        return find_kind(name)
    except InvalidError:
        resource = CustomKinds(await client.access.discover()).find(name).resource
    kind = CustomKinds(await client.access.discover([resource])).find(resource)
    assert kind.definition is not None
    # The first served version is the preferred one.
    for version in versions.served_versions(kind.definition):
        return versions.served_kind(kind, version) or kind
    raise InvalidError(f"{resource} is served in no version")


def parse_point(client: Client, text: str) -> PointInTime:
    """Parse a revision such as `812`, an age such as `10m`, or a time. Raises StatusError."""
    try:
        return parse_revision_or_time(text, now=client.clock.wall())
    except UsageError as error:
        raise bad_request(error.message) from error


async def find_point(client: Client, text: str) -> Point:
    """Return the revision that `oldest`, `latest`, `812`, `10m` or a time means. Raises StatusError and
    CompactedError."""
    if text == OLDEST:
        return await client.history.point()
    if text == LATEST:
        return await client.history.point(time=client.clock.wall() + _ANY_CLOCK_SECONDS)
    point = parse_point(client, text)
    try:
        return await client.history.point(revision=point.revision, time=point.time)
    except FutureRevisionError as error:
        raise bad_request(error.message) from error


async def find_revision(client: Client, text: str) -> int:
    """Return the revision as `find_point` does, but take a number as it is."""
    if text in (OLDEST, LATEST):
        return (await find_point(client, text)).revision
    point = parse_point(client, text)
    return point.revision or await client.history.revision_at(point.time)


async def find_start(client: Client, text: str) -> int:
    """Return the revision as `find_revision` does, but 1 for a time at which the cluster did not exist
    yet."""
    try:
        return await find_revision(client, text)
    except CompactedError:
        # If the history still begins at revision 1, nothing was compacted: the time is before the cluster.
        if (await client.history.point()).revision > 1:
            raise
        return 1
