"""Applies the part of a field selector that needs custom objects as their readers see them. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources import field_selection
from h9s.api.custom_resources.versions import in_version
from h9s.api.fields import FieldSelector
from h9s.errors import InvalidError
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.status import bad_request


@dataclass(frozen=True)
class ServedSelector:
    """Selects among objects that have been through the conversion webhook, if there is one."""

    resource: CustomResource
    fields: FieldSelector

    def is_selected(self, converted: api_pb2.Object) -> bool:
        """Return whether the object meets every requirement."""
        obj = CustomObject.FromString(converted.value.value)
        return self.fields.matches(in_version(self.resource.definition, obj, self.resource.api_version))

    def select_event(self, event: api_pb2.WatchEvent) -> bool:
        """Return whether the client gets the event. A modification must come with its `previous` object.

        If the change moves the object into or out of the selection, the event is rewritten in place as an
        addition or a deletion.
        """
        is_in = self.is_selected(event.object)
        if event.type == api_pb2.WatchEvent.MODIFIED and is_in != self.is_selected(event.previous):
            event.type = api_pb2.WatchEvent.ADDED if is_in else api_pb2.WatchEvent.DELETED
            if not is_in:
                event.object.value.value = event.previous.value.value
            return True
        return is_in


def split_selector(resource: CustomResource, text: str) -> tuple[str, ServedSelector | None]:
    """Return the part of a field selector for the apiservers, and the rest if there is one. Raises
    InvalidError and StatusError."""
    assert resource.stored is not None
    selector = FieldSelector.parse(text)
    try:
        stored, served = field_selection.split_selector(resource.stored, selector)
    except InvalidError as error:
        raise bad_request(error.message) from error
    after_conversion = ServedSelector(resource, served) if served else None
    return str(stored), after_conversion
