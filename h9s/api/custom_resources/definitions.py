"""What the apiserver adds to a CustomResourceDefinition, and how it relates to the others."""

from __future__ import annotations

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.extensions_pb2 import CustomResourceDefinition, CustomResourceDefinitionNames
from h9s._pb.meta_pb2 import Condition
from h9s.api.conditions import set_condition
from h9s.errors import FieldError

_HTTPS_PORT = 443


def set_defaults(definition: CustomResourceDefinition) -> None:
    """Set the defaults of missing fields, in place."""
    names = definition.spec.names
    conversion = definition.spec.conversion
    if names.kind:
        names.singular = names.singular or names.kind.lower()
        names.list_kind = names.list_kind or f"{names.kind}List"
    conversion.strategy = conversion.strategy or "None"
    client = conversion.webhook.client_config
    if client.HasField("service") and not client.service.HasField("port"):
        client.service.port = _HTTPS_PORT
    for version in definition.spec.versions:
        # Kubernetes' clients expect both fields, even if they are false. Assigning marks a field as present.
        version.served = version.served
        version.storage = version.storage


def set_status(definition: CustomResourceDefinition, now: Timestamp) -> None:
    """Bring the status up to date, in place.

    A definition is established as soon as it is stored, since one whose names are taken is refused.
    """
    status = definition.status
    status.accepted_names.CopyFrom(definition.spec.names)
    for version in definition.spec.versions:
        if version.storage and version.name not in status.stored_versions:
            status.stored_versions.append(version.name)
    conditions = [
        ("NamesAccepted", "NoConflicts", "no conflicts found"),
        ("Established", "InitialNamesAccepted", "the initial names have been accepted"),
    ]
    if definition.metadata.HasField("deletion_timestamp"):
        conditions.append(("Terminating", "InstanceDeletionInProgress", "its objects are being deleted"))
    for name, reason, message in conditions:
        set_condition(
            status.conditions, Condition(type=name, status="True", reason=reason, message=message), now
        )


def name_conflicts(
    definition: CustomResourceDefinition, others: Iterable[CustomResourceDefinition]
) -> list[FieldError]:
    """Return an error for each name that another definition of the same group has already."""
    resources = _resource_names(definition.spec.names)
    kinds = _kind_names(definition.spec.names)
    errors: list[FieldError] = []
    for other in others:
        if other.spec.group != definition.spec.group or other.metadata.name == definition.metadata.name:
            continue
        taken_resources = _resource_names(other.spec.names)
        taken_kinds = _kind_names(other.spec.names)
        for own, taken in ((resources, taken_resources), (kinds, taken_kinds)):
            for name, field in own.items():
                if name in taken:
                    message = f"{name!r} is already in use by {other.metadata.name}"
                    errors.append(FieldError(f"spec.names.{field}", message))
    return errors


def schemas_changed(new: CustomResourceDefinition, old: CustomResourceDefinition | None) -> bool:
    """Return whether something has changed that `schema_errors` looks at."""
    return old is None or new.spec.versions != old.spec.versions


def check_schemas(definition: bytes, old: bytes = b"") -> list[FieldError]:
    """Return the `schema_errors` of a serialized definition. The apiserver runs this in a worker process.

    The import is local so that only the worker loads CEL. Loading it would hold up the event loop.
    """
    from h9s.api.custom_resources.schema_validation import schema_errors

    return schema_errors(definition, old)


def _resource_names(names: CustomResourceDefinitionNames) -> dict[str, str]:
    """Map the plural, the singular and each short name to the field that declares it."""
    return dict.fromkeys(names.short_names, "shortNames") | {
        names.singular: "singular",
        names.plural: "plural",
    }


def _kind_names(names: CustomResourceDefinitionNames) -> dict[str, str]:
    return {names.list_kind: "listKind", names.kind: "kind"}
