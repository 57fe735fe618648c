"""Finds kinds by their names and messages. `descriptions` is the only list of all built-in kinds. Custom
kinds differ from cluster to cluster, and are not in it: see `custom_kinds`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol, TypeAlias, TypeVar

from h9s._pb import extensions_pb2
from h9s.api.details import Details, Fault
from h9s.api.kinds.absent import ABSENT_KINDS, absence_of
from h9s.api.kinds.descriptions import ADMISSION_GROUP as ADMISSION_GROUP
from h9s.api.kinds.descriptions import ALL_KINDS_LEVEL as ALL_KINDS_LEVEL
from h9s.api.kinds.descriptions import APPLICATIONS_LEVEL as APPLICATIONS_LEVEL
from h9s.api.kinds.descriptions import BACKUPS_LEVEL as BACKUPS_LEVEL
from h9s.api.kinds.descriptions import BUILT_IN
from h9s.api.kinds.descriptions import EXTENSIONS_LEVEL as EXTENSIONS_LEVEL
from h9s.api.kinds.descriptions import MAINTENANCE_LEVEL as MAINTENANCE_LEVEL
from h9s.api.kinds.descriptions import RBAC_GROUP as RBAC_GROUP
from h9s.api.kinds.descriptions import REPLICATION_LEVEL as REPLICATION_LEVEL
from h9s.api.kinds.descriptions import SETTINGS_LEVEL as SETTINGS_LEVEL
from h9s.api.kinds.descriptions import ApiObject as ApiObject
from h9s.api.kinds.descriptions import Kind as Kind
from h9s.errors import H9sError, InvalidError
from h9s.syntax.caches import bounded_cache
from h9s.syntax.suggestions import suggestion

M = TypeVar("M", bound=ApiObject)
M_co = TypeVar("M_co", bound=ApiObject, covariant=True)


@dataclass(frozen=True, eq=False)
class CustomKind(Kind):
    """A kind that a CustomResourceDefinition defines. Two are equal if they have the same group and name.

    Only a kind that `CustomKinds` made has its `definition`, its short names, and the storage version. Any
    other has just the names that an object or a store key contains.
    """

    message: type[extensions_pb2.CustomObject] = extensions_pb2.CustomObject
    feature_level: int = EXTENSIONS_LEVEL

    def __eq__(self, other: object) -> bool:
        return isinstance(other, CustomKind) and other.key_prefix == self.key_prefix

    def __hash__(self) -> int:
        return hash(self.key_prefix)


class KindOf(Protocol[M_co]):
    """The type of a Kind whose objects have the class `M_co`. It lets the type checker infer that class."""

    @property
    def message(self) -> type[M_co]:
        """The class of the kind's objects."""
        ...


#: A kind, given as the class of its objects or as a Kind. All custom kinds share one class, so they
#: must be given as a Kind.
ClassOrKind: TypeAlias = type[M] | KindOf[M]

#: All built-in kinds, in the order of registration.
KINDS: list[Kind] = []
_BY_CLASS: dict[type, Kind] = {}
_BY_GROUP_AND_KIND: dict[tuple[str, str], Kind] = {}
_BY_MESSAGE_NAME: dict[str, Kind] = {}


def register(kind: Kind) -> None:
    """Add a kind. Raises ValueError if its group and kind, or its message, are taken."""
    if (kind.group, kind.kind) in _BY_GROUP_AND_KIND or kind.message in _BY_CLASS:
        raise ValueError(f"{kind.api_version} {kind.kind} is registered already")
    KINDS.append(kind)
    _BY_CLASS[kind.message] = kind
    _BY_GROUP_AND_KIND[kind.group, kind.kind] = kind
    _BY_MESSAGE_NAME[kind.message.DESCRIPTOR.full_name] = kind


def kind_of(message: M | ClassOrKind[M]) -> Kind:
    """Return the kind of a message or of its class, or the given kind. Raises InvalidError if it is not one
    that is stored."""
    cls = message if isinstance(message, type) else type(message)
    try:
        return _BY_CLASS[cls]
    except KeyError:
        if isinstance(message, Kind):
            return message
        # All custom kinds share one class, so the kind is made from the names in the object.
        if isinstance(message, extensions_pb2.CustomObject):
            group, _, version = message.api_version.rpartition("/")
            return custom_kind(group, version, message.kind, message.plural, bool(message.metadata.namespace))
        raise InvalidError(f"{cls.__name__} is not a kind of object") from None


def class_of(kind: ClassOrKind[M]) -> type[M]:
    """Return the class of a kind's objects."""
    return kind if isinstance(kind, type) else kind.message


def is_custom_group(group: str) -> bool:
    """Return whether custom kinds can be in this group: a domain name that has no built-in kinds."""
    return "." in group and "/" not in group and group not in _BUILT_IN_GROUPS


#: The names of a valid definition are shorter than this in total. The limit is needed because clients choose
#: the names, and the cache of `custom_kind` keeps them.
_MAX_CUSTOM_NAMES_LENGTH = 1024


@bounded_cache(1024)
def custom_kind(group: str, version: str, kind: str, plural: str, namespaced: bool) -> CustomKind:
    """Return a custom kind without its definition. Raises InvalidError if there can be none with these
    names."""
    if sum(map(len, (group, version, kind, plural))) > _MAX_CUSTOM_NAMES_LENGTH:
        raise unknown_kind_error("", "unknown kind: its group, version and names are too long")
    if not is_custom_group(group) or not kind or "/" in kind:
        raise unknown_kind_error(f"{kind}.{group}" if group else kind)
    return CustomKind(group, version, kind, plural or kind.lower(), kind.lower(), (), namespaced)


def kind_by(group: str, kind: str) -> Kind:
    """Return the built-in kind named exactly so; the core group is "". Raises InvalidError with a
    suggestion."""
    try:
        return _BY_GROUP_AND_KIND[group, kind]
    except KeyError:
        raise unknown_kind_error(f"{kind}.{group}" if group else kind) from None


def kind_by_message_name(full_name: str) -> Kind:
    """Return the kind of the protobuf message `h9s.v1.Pod`. Raises InvalidError."""
    try:
        return _BY_MESSAGE_NAME[full_name]
    except KeyError:
        details = Details(Fault.UNKNOWN_MESSAGE, value=full_name)
        raise details.attach_to(InvalidError(f"{full_name!r} is not a kind of object")) from None


def find_kind(name: str) -> Kind:
    """Return the kind that a user means by its kind, plural, singular or short name, in any case, with an
    optional `.group`. Raises InvalidError, with a suggestion, if there is none or more than one."""
    wanted, _, group = name.lower().partition(".")
    matches = [kind for kind in KINDS if wanted in kind.names and (not group or kind.group == group)]
    if not matches:
        raise unknown_kind_error(name)
    if len(matches) > 1:
        raise InvalidError(
            f"{name!r} could be {' or '.join(kind.resource for kind in matches)}: specify the group"
        )
    return matches[0]


def kinds_named(kind: str) -> list[Kind]:
    """Return all kinds whose CamelCase name is exactly this, whatever their group."""
    return [known for known in KINDS if known.kind == kind]


def unknown_kind(name: str) -> str:
    """Return the error message for a kind that does not exist."""
    if reason := absence_of(name):
        return f"unknown kind {name!r}: {reason}"
    known = [kind for kind in KINDS if not kind.internal]
    hint = suggestion(name.partition(".")[0], [text for kind in known for text in (*kind.names, kind.kind)])
    return f"unknown kind {name!r}" + (hint or "; `howbectl api-resources` lists all kinds")


def unknown_kind_error(name: str, message: str = "") -> InvalidError:
    """Return the error for a kind that does not exist. Without a message, it gets the usual one."""
    return Details(Fault.UNKNOWN_KIND, kind=name).attach_to(InvalidError(message or unknown_kind(name)))


def is_unknown_kind(error: H9sError) -> bool:
    """Return whether an apiserver has answered that it does not know a kind."""
    return isinstance(error, InvalidError) and error.fault == Fault.UNKNOWN_KIND


def is_too_new(kind: Kind, error: InvalidError) -> bool:
    """Return whether the error is that of an older apiserver which does not know the kind. No objects of the
    kind are stored while the cluster has such a replica.

    Keep this function even in a release that adds no kind: every upgrade that adds one needs it.
    """
    return kind.feature_level > 0 and is_unknown_kind(error)


for _kind in BUILT_IN:
    register(_kind)

#: The groups of all built-in kinds, including the kinds that gateways serve without storing them.
_BUILT_IN_GROUPS = frozenset(
    {
        *(kind.group for kind in KINDS),
        *(kind.group for kind in ABSENT_KINDS),
        *(f"{name}.k8s.io" for name in ("authentication", "authorization", "events", "metrics")),
    }
)
