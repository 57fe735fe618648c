"""Objects: their store keys, their stored and sent bytes, and references between them.

A store key is `/<group>/<kind>/<namespace>/<name>`; the core group is written `core`, and cluster-scoped
objects have an empty namespace. So the keys of a kind, and of a namespace within it, have a common prefix.
No other module builds or parses keys.

The stored bytes are the deterministic serialization of the message without `metadata.resource_version`: the
store keeps the revision beside the bytes, and it is filled in when an object is read.
"""

from __future__ import annotations

import copy
from typing import TypeAlias

from google.protobuf.any_pb2 import Any as PbAny
from google.protobuf.message import DecodeError

from h9s._pb import api_pb2, extensions_pb2, meta_pb2
from h9s.api.kinds import (
    ApiObject,
    Kind,
    custom_kind,
    is_custom_group,
    kind_by,
    kind_by_message_name,
    kind_of,
)
from h9s.errors import InvalidError

_CUSTOM_OBJECT = extensions_pb2.CustomObject.DESCRIPTOR.full_name
#: (namespace, name); the namespace of cluster-scoped objects is "".
Key: TypeAlias = tuple[str, str]


def encode(message: ApiObject) -> bytes:
    """Return the bytes to store. The message itself is left as it is."""
    if message.metadata.resource_version:
        message = copy.deepcopy(message)
        message.metadata.resource_version = ""
    return message.SerializeToString(deterministic=True)


def decode(kind: Kind, value: bytes, mod_revision: int) -> ApiObject:
    """Return the message of stored bytes, `metadata.resource_version` filled from `mod_revision` unless 0.

    Raises InvalidError if the bytes are not a message of this kind.
    """
    return _decode(kind.message, value, mod_revision)


def _decode(cls: type[ApiObject], value: bytes, mod_revision: int) -> ApiObject:
    try:
        message = cls.FromString(value)
    except DecodeError as error:
        raise InvalidError(f"these bytes are not a {cls.__name__}: {error}") from error
    if mod_revision:
        message.metadata.resource_version = str(mod_revision)
    return message


def kind_of_any(value: PbAny) -> Kind:
    """Return the kind of what an Any holds. Decodes only a custom object. Raises InvalidError."""
    name = value.type_url.rpartition("/")[2]
    return kind_of(from_any(value)) if name == _CUSTOM_OBJECT else kind_by_message_name(name)


def _class_of_any(value: PbAny) -> type[ApiObject]:
    name = value.type_url.rpartition("/")[2]
    return extensions_pb2.CustomObject if name == _CUSTOM_OBJECT else kind_by_message_name(name).message


def to_any(message: ApiObject) -> PbAny:
    """Return the message as a client sends it: `metadata.resource_version`, where set, goes along."""
    return PbAny(type_url=kind_of(message).type_url, value=message.SerializeToString(deterministic=True))


def from_any(value: PbAny) -> ApiObject:
    """Return the message in an Any. Raises InvalidError on an unknown type or on broken bytes."""
    return _decode(_class_of_any(value), value.value, 0)


def from_object(stored: api_pb2.Object) -> ApiObject:
    """Return the message in an apiserver's answer, with `metadata.resource_version` filled from its
    mod_revision."""
    return _decode(_class_of_any(stored.value), stored.value.value, stored.mod_revision)


def object_reference(message: ApiObject) -> meta_pb2.ObjectReference:
    """Return a reference to the object as it is now, as events carry it."""
    kind = kind_of(message)
    metadata = message.metadata
    return meta_pb2.ObjectReference(
        api_version=kind.api_version,
        kind=kind.kind,
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        resource_version=metadata.resource_version,
    )


def key_of(obj: ApiObject) -> Key:
    """Return the namespace and name of an object."""
    return obj.metadata.namespace, obj.metadata.name


def object_key(kind: Kind, namespace: str, name: str) -> str:
    """Return the store key of one object; `namespace` is "" for a cluster-scoped kind."""
    return f"{kind.key_prefix}{namespace}/{name}"


def collection_prefix(kind: Kind, namespace: str = "") -> str:
    """Return the prefix of all keys of a kind, or of its keys in one namespace."""
    return f"{kind.key_prefix}{namespace}/" if namespace else kind.key_prefix


def parse_key(key: str) -> tuple[Kind, str, str]:
    """Return the kind, the namespace and the name in a key. A custom kind comes without its definition.

    Raises InvalidError if the text is not a key, or if its kind is unknown.
    """
    parts = key.split("/")
    if len(parts) != 5 or parts[0] or not parts[4]:
        raise InvalidError(f"{key!r} is not a key: expected /<group>/<kind>/<namespace>/<name>")
    _, group, kind, namespace, name = parts
    if is_custom_group(group):
        return custom_kind(group, "", kind, "", bool(namespace)), namespace, name
    return kind_by("" if group == "core" else group, kind), namespace, name


def controller_of(message: ApiObject) -> meta_pb2.OwnerReference | None:
    """Return the reference to the one owner that manages the object, if any."""
    for reference in message.metadata.owner_references:
        if reference.controller:
            return reference
    return None


def eventual_controller_of(message: ApiObject) -> meta_pb2.OwnerReference | None:
    """Return the owner that will manage the object in the end.

    This differs from `controller_of` only while rebalancing moves a pod. The new pod then has two owners: the
    old pod, which controls it for now, and the workload, which takes it over later.
    """
    controller = controller_of(message)
    if controller is None or controller.kind != "Pod":
        return controller
    return next((each for each in message.metadata.owner_references if not each.controller), controller)


def is_controlled_by(message: ApiObject, owner: ApiObject) -> bool:
    """Return whether `owner`, identified by its uid, manages the object."""
    reference = controller_of(message)
    return reference is not None and reference.uid == owner.metadata.uid


def new_owner_ref(owner: ApiObject) -> meta_pb2.OwnerReference:
    """Return the reference by which an object is deleted with `owner`."""
    kind = kind_of(owner)
    return meta_pb2.OwnerReference(
        api_version=kind.api_version, kind=kind.kind, name=owner.metadata.name, uid=owner.metadata.uid
    )


def new_controller_ref(owner: ApiObject) -> meta_pb2.OwnerReference:
    """Return the reference that makes `owner` the controller of an object."""
    reference = new_owner_ref(owner)
    reference.controller = reference.block_owner_deletion = True
    return reference


def key_name(key: api_pb2.ObjectKey) -> str:
    """Return the name of the object with this key, in the form that `object_name` gives."""
    return f"{key.kind.lower()}{'.' if key.group else ''}{key.group}/{key.name}"


def object_name(message: ApiObject) -> str:
    """Return how messages name an object: `pod/web` or `deployment.apps/web`."""
    kind = kind_of(message)
    group_suffix = f".{kind.group}" if kind.group else ""
    return f"{kind.singular}{group_suffix}/{message.metadata.name}"
