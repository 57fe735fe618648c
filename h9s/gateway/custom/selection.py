"""Field selectors of custom resources. Pure.

Apiservers select by the stored object. A conversion webhook may move its fields, so with one the gateway
selects by what the webhook returns.
"""

from __future__ import annotations

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.fields import FieldSelector
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.status import bad_request

_METADATA = ("metadata.name", "metadata.namespace")


def split_selector(resource: CustomResource, text: str) -> tuple[str, FieldSelector]:
    """The part for the apiservers, and that for converted objects. Raises InvalidError and StatusError."""
    requirements = FieldSelector.parse(text).requirements
    known = (*_METADATA, *(each.json_path.removeprefix(".") for each in resource.served.selectable_fields))
    for each in requirements:
        if each.path not in known:
            raise bad_request(
                f"field label not supported: {each.path}; {resource.qualified_name} of version "
                f"{resource.version} can be selected by {', '.join(known)}"
            )
    if not resource.has_conversion_webhook:
        return text, FieldSelector()
    stored = FieldSelector(tuple(each for each in requirements if each.path in _METADATA))
    return str(stored), FieldSelector(tuple(each for each in requirements if each.path not in _METADATA))


def is_selected(selector: FieldSelector, converted: api_pb2.Object) -> bool:
    """Whether the object meets every requirement."""
    return not selector or selector.matches(CustomObject.FromString(converted.value.value))


def select_event(selector: FieldSelector, event: api_pb2.WatchEvent) -> bool:
    """Whether the client gets the event, which has its `previous` object. A change that enters or leaves the
    selection becomes an addition or a deletion, in place."""
    is_in = is_selected(selector, event.object)
    if (
        selector
        and event.type == api_pb2.WatchEvent.MODIFIED
        and is_in != is_selected(selector, event.previous)
    ):
        event.type = api_pb2.WatchEvent.ADDED if is_in else api_pb2.WatchEvent.DELETED
        if not is_in:
            event.object.value.value = event.previous.value.value
        return True
    return is_in
