"""Converts between stored messages and the JSON documents of Kubernetes' API, in every served version."""

from __future__ import annotations

from typing import Any, NamedTuple

import orjson
from google.protobuf.message import Message

from h9s._pb import apps_pb2, autoscaling_pb2, core_pb2, extensions_pb2
from h9s._pb.access_pb2 import UserInfo
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.kubernetes import events
from h9s.api.kubernetes.kubernetes_json import KubernetesReader, KubernetesWriter, SharingWriter, compact_json
from h9s.api.kubernetes.notes import without_notes
from h9s.api.manifests import conversion, json_mapping
from h9s.api.manifests.json_writer import map_value
from h9s.api.nodes import scrape_ports
from h9s.errors import FieldError, InvalidError

Document = dict[str, Any]

_WRITER = KubernetesWriter()
_SHARING_WRITER = SharingWriter()
_TYPE_FIELDS = frozenset({"apiVersion", "kind"})
_MAX_ERRORS = 100
_TOO_DEEP = "the object is nested too deeply"


class Decoded(NamedTuple):
    """An object, and the paths of the fields in its document that Kubernetes does not know."""

    message: ApiObject
    unknown: list[str]


def to_document(message: ApiObject, api_version: str, *, with_notes: bool = False) -> Document:
    """Return the object as Kubernetes writes it in this version. The caller may change the result.

    `with_notes` is for h9s' own web page (see `notes.py`).
    """
    kind = kind_of(message)
    shown = message if with_notes else without_notes(message)
    document = {"kind": kind.kind, "apiVersion": kind.api_version, **_fields(shown, _WRITER)}
    if api_version == events.API_VERSION:
        return events.from_core(document)
    if api_version != kind.api_version:
        conversion.write_as(document, api_version)
    return document


def item_text(message: ApiObject, api_version: str) -> bytes:
    """Return the JSON of `to_document`, without kind and apiVersion.

    It is faster for objects that resemble others.
    """
    if api_version == kind_of(message).api_version:
        document = _fields(without_notes(message), _SHARING_WRITER)
    else:
        document = to_document(message, api_version)
    document.pop("kind", None)
    document.pop("apiVersion", None)
    return compact_json(document)


def _fields(message: ApiObject, writer: KubernetesWriter) -> Document:
    """Return the fields of an object as a document in the stored version."""
    document = writer.write(message)
    if isinstance(message, apps_pb2.ControllerRevision):
        _rewrite_template(document.get("data", {}).get("spec"))
    elif isinstance(message, apps_pb2.StatefulSet):
        # Kubernetes adds these two to every template, whether or not the manifest had them.
        for template in document["spec"].get("volumeClaimTemplates", ()):
            template.update(kind="PersistentVolumeClaim", apiVersion="v1")
    elif isinstance(message, autoscaling_pb2.HorizontalPodAutoscaler):
        _add_zero_utilization(document)
    elif isinstance(message, core_pb2.Node) and (port := scrape_ports.port_of(message)):
        # The stored port is that of the howbelet's gRPC server. Kubernetes' clients expect the one for
        # metrics.
        document["status"] = {**document["status"], "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}
    return document


def metadata_document(message: ApiObject) -> Document:
    """Return the `metadata` of the object's document."""
    return _WRITER.write(without_notes(message).metadata)


def user_document(user: UserInfo) -> dict[str, Any]:
    """Return a user as Kubernetes' reviews show one, without empty fields."""
    extra = {each.key: list(each.values) for each in user.extra}
    fields = {"username": user.username, "uid": user.uid, "groups": list(user.groups), "extra": extra}
    return {name: value for name, value in fields.items() if value}


def from_document(document: Document, kind: Kind) -> Decoded:
    """Return the object of a document in any served version.

    Raises InvalidError for values of the wrong type and for fields that h9s refuses, and TooLargeError.
    """
    message, reader = _read(document, kind)
    # Paths are reported with the field names of the version that was sent.
    # Only events have other names. For any other object, `str` leaves a path as it is.
    as_sent = events.path_from_core if document.get("apiVersion") == events.API_VERSION else str
    errors = reader.field_errors[:_MAX_ERRORS]
    field_errors = [FieldError(as_sent(error.path), error.message) for error in errors]
    if field_errors:
        raise InvalidError(", ".join(map(str, field_errors)), field_errors=field_errors)
    return Decoded(message, [as_sent(path) for path in reader.unknown_paths])


def to_stored_version(document: Document) -> Document:
    """Return the document in the version that is stored. The given one is not changed."""
    if document.get("apiVersion") == events.API_VERSION:
        return events.to_core(document)
    try:
        return conversion.convert(document).document
    except RecursionError:
        raise InvalidError(_TOO_DEEP) from None


def stored_field_selector(api_version: str, kind_name: str, selector: str) -> str:
    """Return a field selector for this version, with the names that the fields have in the stored one."""
    if kind_name != "Event":
        return selector
    is_renamed = api_version == events.API_VERSION
    return events.with_own_sources(events.core_field_selector(selector) if is_renamed else selector)


def keep_unchanged(new: ApiObject, live: ApiObject, api_version: str) -> None:
    """Give each field of `new` that the client has not changed the exact value of `live`, in place.

    A document does not show all that is stored: fractions of seconds, or whether an empty object is set.
    Without this, writing back what was read could start a rollout or change an immutable field. `live`
    must be without its notes (`notes.py`).
    """
    shown, _ = _read(to_document(live, api_version), kind_of(live), is_limited=False)
    _restore(new, shown, live)


def _read(document: Document, kind: Kind, *, is_limited: bool = True) -> tuple[ApiObject, KubernetesReader]:
    """Return the object of a document, and the reader, which holds the errors and the unknown paths. With
    `is_limited`, raises TooLargeError if the document has too many objects nested in it."""
    message = kind.message()
    reader = KubernetesReader(is_limited=is_limited)
    try:
        reader.fill(message, to_stored_version({**document, "kind": kind.kind}), "", 0, _TYPE_FIELDS)
    except RecursionError:
        raise InvalidError(_TOO_DEEP) from None
    if isinstance(message, extensions_pb2.CustomObject):
        message.api_version = message.api_version or kind.api_version
        message.plural = kind.plural
    return message, reader


def _restore(new: Message, shown: Message, live: Message) -> None:
    """Give the fields of `new` that equal those of `shown` the values of `live`, in place.

    `shown` is what a client that changes nothing sends back for `live`.
    """
    if shown == live:
        return
    if new == shown:
        new.CopyFrom(live)
        return
    if new.DESCRIPTOR.file.package == "google.protobuf":
        # A time or a Struct is one value.
        return
    new_values, shown_values, live_values = (dict(each.ListFields()) for each in (new, shown, live))
    for field in shown_values.keys() | live_values.keys():
        sent = new_values.get(field)
        seen = shown_values.get(field)
        stored = live_values.get(field)
        # Nothing is restored if the document shows the field as it is stored. If the client has sent back
        # what it saw, the stored value returns. A changed message or list is examined part by part.
        if _same(seen, stored):
            continue
        if _same(sent, seen):
            new.ClearField(field.name)
            new.MergeFrom(type(new)(**{field.name: stored}))
        elif sent is None or seen is None or stored is None or field.message_type is None:
            continue
        elif not field.is_repeated:
            _restore(sent, seen, stored)
        elif map_value(field) is None:
            _restore_items(sent, seen, stored)


def _restore_items(new: Any, shown: Any, live: Any) -> None:
    """Call `_restore` for the items of a list.

    Items are matched by name, and conditions by type. Other items of a changed list stay as they were sent.
    """
    descriptor = live[0].DESCRIPTOR
    key = "type" if descriptor.name == "Condition" else "name"
    if key in descriptor.fields_by_name:
        before = {getattr(seen, key): (seen, stored) for seen, stored in zip(shown, live, strict=True)}
        for item in new:
            if getattr(item, key) in before:
                _restore(item, *before[getattr(item, key)])


def _same(a: Any, b: Any) -> bool:
    if a is None or b is None:
        return a is b
    return bool(a == b)


def _rewrite_template(spec: Any) -> None:
    """Write the pod template in a revision's data as Kubernetes' controllers do: Go clients find the
    current revision by comparing bytes. Other data stays as it is."""
    stored = spec.get("template") if isinstance(spec, dict) else None
    if not isinstance(stored, dict) or stored.get("$patch") != "replace":
        return
    template = core_pb2.PodTemplateSpec()
    # `read` fills the template and returns the errors, so this branch is for a valid template.
    if not json_mapping.read(template, stored, ignore=frozenset({"$patch"})):
        written = {"$patch": "replace", **_WRITER.write(template)}
        written["metadata"].setdefault("creationTimestamp", None)
        spec["template"] = orjson.loads(orjson.dumps(written, option=orjson.OPT_SORT_KEYS))


def _add_zero_utilization(autoscaler: Document) -> None:
    """Write a measured utilization of 0 into the document.

    It is stored as none, which clients show as unknown.
    """
    for source in ("resource", "containerResource"):
        targets = [metric[source] for metric in autoscaler["spec"].get("metrics", ()) if source in metric]
        names = {each["name"] for each in targets if "averageUtilization" in each["target"]}
        for metric in autoscaler["status"]["currentMetrics"]:
            if source in metric and metric[source]["name"] in names and metric[source]["current"]:
                metric[source]["current"].setdefault("averageUtilization", 0)
