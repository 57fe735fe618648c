"""The JSON mapping of messages, changed by `facts` into what Kubernetes and its clients exchange."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import Any

import orjson
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import meta_pb2
from h9s.api.facts import exceptions
from h9s.api.facts.table import facts_of, is_quantity, json_fields
from h9s.api.kubernetes.times import format_micro_time, format_time
from h9s.api.manifests import unsupported_fields
from h9s.api.manifests.json_mapping import Reader
from h9s.api.manifests.json_writer import Convert, EmptyValues, Writer, embedded_object, map_value
from h9s.errors import InvalidError, TooLargeError
from h9s.syntax import quantity

#: The values that ask for nothing. False is among them, because it equals 0.
_EMPTY: tuple[object, ...] = (None, "", 0, [], {})
#: Only some of Kubernetes' types for conditions have these.
_OPTIONAL_CONDITION_FIELDS = ("observedGeneration", "lastUpdateTime", "lastHeartbeatTime", "lastProbeTime")
#: Parts that are often equal in many objects, and the size up to which they are remembered.
_SHARED_PARTS = frozenset(
    {
        *("ManagedFieldsEntry", "FieldsV1", "OwnerReference", "Condition", "Affinity", "Toleration"),
        *("Probe", "ResourceRequirements", "SecurityContext", "ProjectedVolumeSource"),
    }
)
_SHARED_BYTES = 8 * 1024


class KubernetesWriter(Writer):
    """A writer that gives messages the JSON that a Kubernetes apiserver would."""

    ordered = False

    def empty_values(self, descriptor: Descriptor) -> EmptyValues:
        required = (field for field in descriptor.fields if facts_of(field).required)
        fields = (*required, *_listed(exceptions.ALSO_WRITTEN, descriptor), *_embedded(descriptor))
        return {field.json_name: self._empty_value(field) for field in fields}

    def value_converter(self, field: FieldDescriptor) -> Convert | None:
        value_type = (map_value(field) or field).message_type
        if facts_of(field).type == "meta.MicroTime":
            return lambda time: format_micro_time(time.seconds, time.nanos)
        if value_type is Timestamp.DESCRIPTOR:
            return lambda time: format_time(time.seconds)
        if value_type is meta_pb2.Condition.DESCRIPTOR:
            return self._condition_converter(facts_of(field).type)
        if value_type is meta_pb2.FieldsV1.DESCRIPTOR:
            return lambda fields: embedded_object(fields.raw, orjson.loads)
        if is_quantity(field):
            return _quantity
        return super().value_converter(field)

    def _empty_value(self, field: FieldDescriptor) -> Callable[[], Any]:
        """Return a function that makes the JSON of a field that is unset, such as "", 0, [] or null for a
        time.
        """
        if field.is_repeated:
            return list
        if field.message_type is None:
            return str if field.type == FieldDescriptor.TYPE_BYTES else type(field.default_value)
        if field.message_type is Timestamp.DESCRIPTOR:
            return lambda: None
        empty = partial(self.message_converter(field.message_type), GetMessageClass(field.message_type)())
        return dict if empty() == {} else empty

    def _condition_converter(self, type_name: str) -> Convert:
        """Return a function that writes a condition as this type.

        h9s has one message for all conditions, while Kubernetes has a type for each kind.
        """
        write = self.message_converter(meta_pb2.Condition.DESCRIPTOR)
        own = json_fields(type_name)
        # Fields that this type lacks are left out. Its required fields and its times are written even if
        # unset.
        foreign = [name for name in _OPTIONAL_CONDITION_FIELDS if name not in own]
        empty: dict[str, str | None] = {"type": "", "status": ""}
        for name in (*_OPTIONAL_CONDITION_FIELDS, "lastTransitionTime"):
            if name.endswith("Time") and name not in foreign:
                empty[name] = None
        if type_name == "meta.Condition":
            empty |= {"lastTransitionTime": format_time(0), "reason": "", "message": ""}

        def convert(condition: meta_pb2.Condition) -> Any:
            written = empty | write(condition)
            for name in foreign:
                if name in written:
                    del written[name]
            return written

        return convert


class SharingWriter(KubernetesWriter):
    """A writer that writes the parts which many objects have in common, such as the probes of a workload's
    pods, only once, and reuses that JSON text.

    Its results contain `orjson.Fragment`s, so only orjson can serialize them.
    """

    def value_converter(self, field: FieldDescriptor) -> Convert | None:
        convert = super().value_converter(field)
        part = field.message_type
        if convert is None or part is None or part.name not in _SHARED_PARTS:
            return convert
        parse = GetMessageClass(part).FromString

        def from_stored(stored: bytes) -> Any:
            return convert(parse(stored))

        def share(message: Message) -> Any:
            stored = message.SerializeToString()
            return _text(from_stored, stored) if len(stored) <= _SHARED_BYTES else convert(message)

        return share


@lru_cache(maxsize=1024)
def _text(convert: Callable[[bytes], Any], stored: bytes) -> orjson.Fragment:
    """Return the JSON of a serialized part. The cache is what lets equal parts be converted only once."""
    return orjson.Fragment(compact_json(convert(stored)))


def compact_json(value: Any) -> bytes:
    """Return JSON text that takes no more memory than its length, so that it can be cached.

    It is a copy, since orjson's result keeps the whole of its buffer.
    """
    return bytes(memoryview(orjson.dumps(value)))


#: The limit for the JSON objects within one API object, such as containers. Each takes more than a kilobyte
#: of a gateway's memory, and the body of a request has room for a million `{}`.
MAX_PARTS = 100_000


class KubernetesReader(Reader):
    """A reader of what Kubernetes' clients send.

    Unknown fields are not errors: the request decides about them.
    """

    def __init__(self, *, is_limited: bool = True) -> None:
        """Make a reader. If `is_limited` is set, it raises TooLargeError beyond MAX_PARTS."""
        super().__init__()
        self.unknown_paths: list[str] = []
        self._is_limited = is_limited
        self._parts = 0

    def fill_object(
        self, message: Message, value: dict[str, Any], path: str, line: int, ignore: frozenset[str]
    ) -> None:
        self._parts += 1
        if self._parts > MAX_PARTS and self._is_limited:
            raise TooLargeError(f"an object may have {MAX_PARTS} objects in it at most")
        super().fill_object(message, value, path, line, ignore)
        embedded, zero_is_unset, quantities = _read_rules(message.DESCRIPTOR)
        for field in embedded:
            if not getattr(message, field.name).ListFields():
                message.ClearField(field.name)
        for field in zero_is_unset:
            given = value.get(field.json_name)
            if given in (0, "") or (given == "0" and field in quantities):
                message.ClearField(field.name)
        for field in quantities:
            if field.json_name in value:
                self._check_quantities(getattr(message, field.name), f"{path}.{field.json_name}")

    def fill_map(
        self, entries: Any, field: FieldDescriptor, value: Any, path: str, line: int, text: str
    ) -> None:
        if isinstance(value, dict) and None in value.values() and _is_map_of_text(field):
            # Helm charts leave values null, and pods still refer to their keys. So null becomes "".
            value = {key: "" if item is None else item for key, item in value.items()}
        super().fill_map(entries, field, value, path, line, text)

    def unknown(self, message: Message, name: str, value: Any, path: str, line: int, /) -> None:
        full_name = f"{message.DESCRIPTOR.name}.{name}"
        if full_name not in unsupported_fields.REFUSED and full_name not in unsupported_fields.DROPPED:
            self.unknown_paths.append(path)
            return
        # An empty value asks for nothing and is skipped. A volume's source is the exception, because a volume
        # whose only source is left out would become an emptyDir.
        is_volume_source = value is not None and message.DESCRIPTOR.name == "Volume"
        if value not in _EMPTY or is_volume_source:
            super().unknown(message, name, value, path, line)

    def _check_quantities(self, value: Any, path: str) -> None:
        if not isinstance(value, str):
            for key in sorted(value):
                self._check_quantities(value[key], f"{path}[{key}]")
        elif value:
            try:
                quantity.parse(value)
            except InvalidError as error:
                self.field_error(path, 0, error.message)


def _quantity(text: str) -> str:
    """Return a quantity in its canonical form.

    Go clients send a quantity back in this form, and that must not look like a change.
    """
    try:
        return quantity.canonical(text)
    except InvalidError:
        # A status is stored unchecked, and Go clients refuse a whole list for one bad quantity.
        return "0"


def _is_map_of_text(field: FieldDescriptor) -> bool:
    return (map_value(field) or field).message_type is None and not is_quantity(field)


def _listed(table: dict[str, tuple[str, ...]], descriptor: Descriptor) -> list[FieldDescriptor]:
    """Return the fields of a message that one of the tables in `exceptions` lists."""
    return [field for field in descriptor.fields if field.json_name in table.get(descriptor.name, ())]


def _embedded(descriptor: Descriptor) -> list[FieldDescriptor]:
    """Return the fields of a message that are always written, and for which empty and unset are the same."""
    fields = descriptor.fields_by_name
    parts = ("metadata", "spec", "status") if "metadata" in fields else ()
    return [fields[name] for name in parts if name in fields] + _listed(exceptions.EMBEDDED, descriptor)


@cache
def _read_rules(descriptor: Descriptor) -> tuple[list[FieldDescriptor], ...]:
    """Return a message's embedded fields, its fields in which zero means unset, and its quantities."""
    quantities = [field for field in descriptor.fields if is_quantity(field)]
    return _embedded(descriptor), _listed(exceptions.ZERO_IS_UNSET, descriptor), quantities
