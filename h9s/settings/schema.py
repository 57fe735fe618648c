"""The terms in which `table.py` describes a setting: its type, its group, and the place where it is kept.

A *document* is the form in which users see and edit the settings.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Literal, NamedTuple, Self, dataclass_transform

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.errors import InvalidError
from h9s.syntax.durations import exact_duration, parse_duration

#: Stands for a credential in all that is shown.
HIDDEN = "(hidden)"
_MAX_VALUE_BYTES = 256 * 1024


class Type(NamedTuple):
    """How a value is written.

    `parse` reads text and raises ValueError, `store` gives the text that is stored, and `show` gives the
    value for a document.
    """

    name: str
    parse: Callable[[str], Any] = str
    store: Callable[[Any], str] = str
    show: Callable[[Any], Any] = lambda value: value


def _number(text: str) -> int:
    if int(text) < 0:
        raise ValueError(text)
    return int(text)


def _seconds(text: str) -> float:
    if not math.isfinite(seconds := parse_duration(text)):
        raise ValueError(text)
    return round(seconds, 3)


TEXT = Type("text")
HOST = Type("a DNS name", lambda text: text.lower().removesuffix("."))
NUMBER = Type("a whole number, 0 or more", _number)
#: `index` raises the ValueError for any text other than these two.
FLAG = Type("true or false", lambda text: bool(("false", "true").index(text)), lambda flag: str(flag).lower())
DURATION = Type(
    "a duration such as 10m",
    _seconds,
    lambda seconds: f"{seconds:.3f}".removesuffix(".000") + "s",
    exact_duration,
)
LIST = Type("a list", lambda text: tuple(text.split()), " ".join, list)
MAPPING = Type("a mapping", show=dict)


class Field(NamedTuple):
    """One setting."""

    type: Type
    meaning: str
    #: None means that a value is required.
    default: Any
    #: Returns what is wrong with a value, or "". The apiserver checks what is kept in typed objects.
    check: Callable[[Any], str] = lambda _: ""
    attribute: str = ""
    #: Its name in documents. The default is the attribute in camel case.
    name: str = ""
    #: The key under which it is stored. The default is its name.
    key: str = ""
    #: A credential is never shown.
    credential: bool = False
    #: The setting that says where this credential is sent. If that changes, it must be given again.
    sent_to: str = ""
    #: If it cannot be changed, what a user can do instead.
    fixed: str = ""


def setting(type_: Type, default: Any, meaning: str, **options: Any) -> Any:
    """Declare a setting in a `Group`. The options are those of `Field`."""
    return Field(type_, meaning, default, **options)


class Place(NamedTuple):
    """Where a group is kept: in the object `name`, or in all objects of `kind` if `name` is empty."""

    #: How the values lie in the objects; `places.py` reads and writes each layout.
    layout: Literal[
        "typed", "entries", "dns entries", "page", "acme label", "default class", "class annotations", "files"
    ]
    kind: Any
    name: str = ""
    namespace: str = ""
    #: In a typed object, the path of the message with the values.
    path: str = "spec"
    #: Whether the object is immutable, so that a change makes a new one. Its entries are then read without
    #: stripping spaces, and are checked on every read.
    immutable: bool = False
    allows_other_keys: bool = False
    #: An annotation that a change removes.
    resets: str = ""
    #: If each object has values of its own: the commands that add and remove one.
    managed_by: str = ""

    @property
    def is_plural(self) -> bool:
        """Whether each object has values of its own."""
        return bool(self.managed_by)

    @property
    def is_optional(self) -> bool:
        """Whether the object may be missing, which turns off the feature that the group configures."""
        return self.layout in ("entries", "dns entries", "page")

    def __str__(self) -> str:
        if self.layout == "files":
            return "files on each server, which its apiserver.yaml names"
        if not self.name:
            return f"{self.kind.__name__} objects"
        if self.namespace:
            return f"{self.kind.__name__} {self.namespace}/{self.name}"
        return f"{self.kind.__name__} {self.name}"


@dataclass_transform(frozen_default=True)
class Group:
    """Settings that are kept together. A subclass describes them, and its instances are their values."""

    section: ClassVar[str]
    place: ClassVar[Place]
    #: The other way to set them, if any.
    command: ClassVar[str]
    #: What a user is told after a change.
    note: ClassVar[str] = ""
    fields: ClassVar[dict[str, Field]]

    def __init_subclass__(cls, *, section: str, place: Place, command: str = "") -> None:
        """Collect the subclass's `setting` attributes in `fields`, and make it a frozen dataclass."""
        cls.section, cls.place, cls.command, cls.fields = section, place, command, {}
        for attribute, field in list(vars(cls).items()):
            if isinstance(field, Field):
                first, *rest = attribute.split("_")
                name = field.name or first + "".join(map(str.title, rest))
                cls.fields[name] = field._replace(attribute=attribute, name=name, key=field.key or name)
                setattr(cls, attribute, dataclasses.field(default=field.default, repr=not field.credential))
        dataclasses.dataclass(frozen=True)(cls)

    def __getitem__(self, field: Field) -> Any:
        return getattr(self, field.attribute)

    @classmethod
    def of(cls, stored: Secret | ConfigMap) -> Self:
        """Read the values from the group's Secret or ConfigMap. Raises InvalidError."""
        try:
            return cls.from_data(stored.data)
        except InvalidError as error:
            raise InvalidError(
                f"the {cls.place} is invalid: {error.message}; set it again with `{cls.command}`"
            ) from error

    @classmethod
    def from_data(cls, data: Mapping[str, bytes | str]) -> Self:
        """Read the values from stored entries. Raises InvalidError, which never quotes a value."""
        fields = {field.key: field for field in cls.fields.values()}
        if not cls.place.allows_other_keys and (unknown := sorted(data.keys() - fields.keys())):
            raise InvalidError(f"unknown key {unknown[0][:64]!r}; valid keys are {', '.join(fields)}")
        values = {}
        for key, field in fields.items():
            if (entry := data.get(key)) is None:
                if field.default is None:
                    raise InvalidError(f"the key {key} is missing")
                continue
            values[field.attribute] = cls.parse_entry(field, entry)
            if cls.place.immutable and (problem := field.check(values[field.attribute])):
                raise InvalidError(f"the {key.replace('-', ' ')} {problem}")
        return cls(**values)

    @classmethod
    def parse_entry(cls, field: Field, entry: bytes | str) -> Any:
        """Return the value of one stored entry. Raises InvalidError, which never quotes the value."""
        if len(entry) > _MAX_VALUE_BYTES:
            raise InvalidError(f"no value may be longer than {_MAX_VALUE_BYTES} bytes")
        text = entry if isinstance(entry, str) else entry.decode(errors="replace")
        try:
            return field.type.parse(text if cls.place.immutable else text.strip())
        except ValueError:
            raise InvalidError(f"{field.key} must be {field.type.name}") from None

    def data(self) -> dict[str, bytes]:
        """Return the entries that store these values."""
        fields = self.fields.values()
        return {field.key: field.type.store(self[field]).encode(errors="replace") for field in fields}

    def as_object(self) -> Any:
        """Return a new Secret or ConfigMap with these values."""
        place = self.place
        metadata = ObjectMeta(name=place.name, namespace=place.namespace)
        return place.kind(metadata=metadata, data=self.data(), immutable=place.immutable or None)
