"""Finds the values of settings in the API objects that keep them, and puts changed values back.

A `Group` is a set of settings that are kept together. Its `Place` names the objects that keep them, and the
place's `layout` says where in those objects the values are, such as in annotations or in the spec.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Any

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.networking_pb2 import IngressClass
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.ingress import acme, acme_dns, ingress_classes, page_name
from h9s.api.scheduling import priorities
from h9s.api.volumes import replication, storage
from h9s.errors import InvalidError
from h9s.settings import table
from h9s.settings.schema import HIDDEN, LIST, NUMBER, Field, Group, Place

_DEFAULT_MARKS = {
    StorageClass: storage.IS_DEFAULT_CLASS,
    IngressClass: ingress_classes.DEFAULT_CLASS_ANNOTATION,
}


def places_to_read(group: type[Group]) -> list[Place]:
    """Return the places of all objects that `read` needs."""
    if group.place.layout == "acme label":
        # Without the label, whether ACME is allowed depends on this Lease (`acme.is_allowed`).
        return [group.place, Place("acme label", Lease, acme.ORDER_LEASE, acme.NAMESPACE)]
    return [] if group.place.layout == "files" else [group.place]


def read(group: type[Group], objects: Sequence[Any]) -> dict[str, Group]:
    """Return the values in force. If each object has values of its own, they are keyed by the object's name.
    Otherwise the only key is "".

    The result is empty if the group is off because its object is missing. Raises InvalidError if the object
    is wrong.
    """
    place = group.place
    match place.layout:
        case "typed" if place.is_plural:
            return {each.metadata.name: from_message(group, each.spec) for each in objects}
        case "typed":
            return {"": from_message(group, attrgetter(place.path)(objects[0])) if objects else group()}
        case "entries":
            return {"": group.of(objects[0])} if objects else {}
        case "dns entries":
            return {"": _read_dns(objects[0])} if objects else {}
        case "page":
            names = page_name.names_in(objects[0] if objects else None)
            return {"": table.Page(", ".join(names))} if names else {}
        case "acme label":
            labels = next((each.metadata.labels for each in objects if isinstance(each, Namespace)), None)
            has_lease = any(isinstance(each, Lease) for each in objects)
            return {"": table.Acme(acme.is_allowed(labels or {}, has_lease=has_lease))}
        case "default class":
            return {"": group.from_data({"defaultClass": _default_class(place, objects)})}
        case "class annotations":
            replicated = (each.metadata for each in objects if each.provisioner == replication.PROVISIONER)
            return {each.name: group.from_data(each.annotations) for each in replicated}
        case "files":
            return {"": group.from_data(dict.fromkeys(group.fields, HIDDEN))}


def from_message(group: type[Group], message: Any) -> Group:
    """Return the values of a protobuf message whose fields have the names of the group's attributes."""
    present = {each.name: tuple(value) if each.is_repeated else value for each, value in message.ListFields()}
    return group(
        **{each.attribute: present.get(each.attribute, each.default) for each in group.fields.values()}
    )


def write(values: Group, changed: Sequence[Field], objects: list[Any], name: str = "") -> None:
    """Put the changed values into the objects, in place, and append the group's object if it is missing.

    `name` is a key of what `read` returns. Raises InvalidError.
    """
    place = values.place
    if place.layout == "default class":
        _set_default_class(place, objects, values[changed[0]])
        return
    stored = next((each for each in objects if each.metadata.name == (name or place.name)), None)
    if stored is None:
        stored = place.kind(metadata=ObjectMeta(name=place.name, namespace=place.namespace))
        objects.append(stored)
    if place.layout == "typed":
        message = attrgetter(place.path)(stored)
        for field in changed:
            if field.type is NUMBER and values[field] >= 2**31:
                raise InvalidError(f"{field.name} is too large")
            message.ClearField(field.attribute)
        if isinstance(values, table.MachineDefaults):
            # Leave a field unset if it has its default value. The message is compared with the machines'
            # reports, which leave such fields out too.
            changed = [field for field in changed if values[field] != field.default]
        message.MergeFrom(type(message)(**{field.attribute: values[field] for field in changed}))
    elif place.layout == "class annotations":
        stored.metadata.annotations.update({field.key: field.type.show(values[field]) for field in changed})
    elif isinstance(values, table.Acme):
        stored.metadata.labels[acme.ACME_LABEL] = str(values.allowed).lower()
    elif isinstance(values, table.Page):
        del stored.spec.rules[:], stored.spec.tls[:]
        stored.spec.MergeFrom(page_name.ingress_for(values.name).spec)
    elif isinstance(values, table.AcmeDns):
        _write_dns(values, stored)
    else:
        # The layout is "entries". Reading the values back raises InvalidError for what the daemons would
        # refuse to read.
        values.from_data(values.data())
        stored.data.clear()
        stored.MergeFrom(values.as_object())
        # `resets` names an annotation that every change removes.
        stored.metadata.annotations.pop(place.resets, None)


def _read_dns(secret: Any) -> table.AcmeDns:
    found = acme_dns.settings_in(secret)
    if found.problem:
        raise InvalidError(found.problem)
    return table.AcmeDns(
        provider=found.provider,
        options=tuple(sorted(found.options.items())),
        domains=found.domains,
        zone=found.zone,
        resolvers=tuple(str(each).removesuffix(":53") for each in found.resolvers),
        nameservers=tuple(str(each).removesuffix(":53") for each in found.nameservers),
        wait_seconds=found.wait_seconds,
        ttl=found.ttl,
    )


def _write_dns(values: table.AcmeDns, secret: Any) -> None:
    entries = dict(values.options)
    try:
        acme_dns.check_provider(values.provider.lower(), entries)
    except acme_dns.DnsError as error:
        raise InvalidError(str(error)) from error
    for field in values.fields.values():
        if not field.credential and values[field] != field.default:
            entries[field.key] = ",".join(values[field]) if field.type is LIST else str(values[field])
    secret.data.clear()
    secret.data.update({key: text.encode() for key, text in entries.items()})
    # This raises InvalidError if the Secret could not be read back.
    _read_dns(secret)


def _default_class(place: Place, classes: Sequence[Any]) -> str:
    """Return the class that acts as the default, also if several are marked so."""
    found: Any
    if place.kind is StorageClass:
        found = storage.default_class(classes)
    elif place.kind is IngressClass:
        marked = (each for each in classes if _is_marked(each))
        # False sorts first, so the class of another controller wins over that of h9s.
        found = min(marked, key=lambda each: each.spec.controller == ingress_classes.CONTROLLER, default=None)
    else:
        found = priorities.default_class(classes)
    return "" if found is None else str(found.metadata.name)


def _is_marked(one: Any) -> bool:
    mark = _DEFAULT_MARKS.get(type(one))
    return bool(one.metadata.annotations.get(mark) == "true" if mark else one.global_default)


def _set_default_class(place: Place, classes: list[Any], name: str) -> None:
    # The built-in PriorityClasses for the system cannot be chosen.
    names = sorted({each.metadata.name for each in classes} - priorities.SYSTEM_CLASSES.keys())
    if name and name not in names:
        choice = f", or choose one of {', '.join(names)}" if names else ""
        raise InvalidError(
            f"no {place.kind.__name__} {name[:253]!r} can be the default: create it first{choice}"
        )
    # The new default is written last, or the apiserver would warn that there are two.
    classes.sort(key=lambda each: each.metadata.name == name)
    for each in classes:
        is_default = each.metadata.name == name
        if place.kind not in _DEFAULT_MARKS:
            each.global_default = is_default
        elif _is_marked(each) != is_default:
            each.metadata.annotations[_DEFAULT_MARKS[place.kind]] = str(is_default).lower()
