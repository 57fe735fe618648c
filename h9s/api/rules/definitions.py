"""Rules for CustomResourceDefinitions.

Their schemas take long to check, so `custom_resources.schema_validation` checks them separately.
"""

from __future__ import annotations

import re

from h9s._pb import extensions_pb2
from h9s.api import rules
from h9s.api.custom_resources import definitions
from h9s.api.kinds import is_custom_group
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.webhooks import client_config_errors, review_version_errors
from h9s.errors import FieldCode
from h9s.syntax.patterns import possessive

#: A definition needs this annotation if its group belongs to the Kubernetes project.
APPROVAL = "api-approved.kubernetes.io"
#: The limit for versions, short names, categories, and the columns of a version.
MAX_ITEMS = 32
MAX_SELECTABLE_FIELDS = 8
MAX_PATH = 512

_MAX_WARNING = 256
_NAME = re.compile(r"[a-z](?:[-a-z0-9]{0,61}[a-z0-9])?")
_FIELD_PATH = re.compile(possessive(r"\.[^.\[\]\s]++", least=1))
_COLUMN_TYPES = ("integer", "number", "string", "boolean", "date")
_COLUMN_FORMATS = ("", "int32", "int64", "float", "double", "byte", "date", "date-time", "password")

rules.defaults(definitions.set_defaults)


@rules.spec
def spec_errors(definition: extensions_pb2.CustomResourceDefinition) -> FieldErrors:
    """Return the errors in everything but the status and the content of schemas."""
    spec = definition.spec
    errors = _group_errors(definition) + _names_errors(spec.names)
    name = f"{spec.names.plural}.{spec.group}"
    if definition.metadata.name != name:
        errors += check.error("metadata.name", f'must be spec.names.plural+"."+spec.group: {name!r}')
    errors += check.enum("spec.scope", spec.scope, ("Cluster", "Namespaced"))
    if spec.preserve_unknown_fields:
        message = "must be false: set x-kubernetes-preserve-unknown-fields in the schema instead"
        errors += check.error("spec.preserveUnknownFields", message)
    errors += _conversion_errors(spec.conversion)
    if too_many := _too_many("spec.versions", len(spec.versions)):
        return errors + too_many
    if sum(version.storage for version in spec.versions) != 1:
        errors += check.error("spec.versions", "must have exactly one version marked as storage version")
    errors += check.unique("spec.versions", "name", (version.name for version in spec.versions))
    return errors + check.each("spec.versions", spec.versions, _version_errors)


@rules.update
def update_errors(
    new: extensions_pb2.CustomResourceDefinition, old: extensions_pb2.CustomResourceDefinition
) -> FieldErrors:
    """Refuse changes of the fields that the keys and the paths of stored objects are made of."""
    errors: FieldErrors = []
    for path, value, before in (
        ("spec.group", new.spec.group, old.spec.group),
        ("spec.scope", new.spec.scope, old.spec.scope),
        ("spec.names.kind", new.spec.names.kind, old.spec.names.kind),
        ("spec.names.plural", new.spec.names.plural, old.spec.names.plural),
    ):
        if value != before:
            errors += check.error(path, f"cannot be changed (it is {before!r})", FieldCode.IMMUTABLE)
    return errors


@rules.status
def status_errors(definition: extensions_pb2.CustomResourceDefinition) -> FieldErrors:
    """Check that the spec has every version in which objects may be stored.

    As in Kubernetes, conditions may be anything.
    """
    stored = definition.status.stored_versions
    if too_many := _too_many("status.storedVersions", len(stored)):
        return too_many
    errors: FieldErrors = []
    declared = {version.name for version in definition.spec.versions}
    for index, name in enumerate(stored):
        if name not in declared:
            errors += check.error(
                f"status.storedVersions[{index}]",
                f"{name!r} must appear in spec.versions: objects may be stored in it. Write each of them"
                " again, then remove it from status.storedVersions",
            )
    return errors


def _group_errors(definition: extensions_pb2.CustomResourceDefinition) -> FieldErrors:
    group = definition.spec.group
    path = "spec.group"
    if errors := check.reference(path, group):
        return errors
    if "." not in group:
        return check.error(path, f"{group!r} should be a domain with at least one dot")
    if not is_custom_group(group):
        return check.error(path, f"{group!r} has built-in kinds, and cannot have custom ones")
    approval = definition.metadata.annotations.get(APPROVAL, "")
    is_protected = f".{group}".endswith((".k8s.io", ".kubernetes.io"))
    if is_protected and not approval.startswith(("unapproved", "https://", "http://")):
        return check.error(
            f"metadata.annotations[{APPROVAL}]",
            f'required: protected groups must have approval annotation "{APPROVAL}", with the URL of the'
            ' approval or a reason that starts with "unapproved"',
            FieldCode.REQUIRED,
        )
    return []


def _names_errors(names: extensions_pb2.CustomResourceDefinitionNames) -> FieldErrors:
    path = "spec.names"
    errors = _name_errors(f"{path}.plural", names.plural)
    errors += _name_errors(f"{path}.kind", names.kind, mixed_case=True)
    if names.kind:
        errors += _name_errors(f"{path}.singular", names.singular)
        errors += _name_errors(f"{path}.listKind", names.list_kind, mixed_case=True)
        if names.kind == names.list_kind:
            errors += check.error(f"{path}.listKind", "kind and listKind may not be the same")
    for field, values in (("shortNames", names.short_names), ("categories", names.categories)):
        errors += _too_many(f"{path}.{field}", len(values))
        for index, name in enumerate(values[:MAX_ITEMS]):
            errors += _name_errors(f"{path}.{field}[{index}]", name)
    return errors


def _name_errors(path: str, name: str, *, mixed_case: bool = False) -> FieldErrors:
    if name.isascii() and _NAME.fullmatch(name.lower() if mixed_case else name):
        return []
    if not name:
        return check.required(path, name)
    letters = "letters" if mixed_case else "lower-case letters"
    return check.error(
        path,
        f"{name!r} is not a valid name: {letters}, digits and '-',"
        " starting with a letter and ending with a letter or digit, at most 63 characters",
    )


def _conversion_errors(conversion: extensions_pb2.CustomResourceConversion) -> FieldErrors:
    path = "spec.conversion.webhook"
    webhook = conversion.webhook
    if conversion.strategy == "Webhook":
        errors = client_config_errors(webhook.client_config, f"{path}.clientConfig")
        return errors + review_version_errors(
            webhook.conversion_review_versions, f"{path}.conversionReviewVersions"
        )
    errors = check.enum("spec.conversion.strategy", conversion.strategy, ("None", "Webhook"))
    if webhook.HasField("client_config") or webhook.conversion_review_versions:
        errors += check.error(path, "should not be set when strategy is not set to Webhook")
    return errors


def _version_errors(version: extensions_pb2.CustomResourceDefinitionVersion, path: str) -> FieldErrors:
    errors = _name_errors(f"{path}.name", version.name)
    errors += check.required(f"{path}.schema.openAPIV3Schema", version.schema.HasField("open_api_v3_schema"))
    if version.HasField("deprecation_warning"):
        warning = version.deprecation_warning
        place = f"{path}.deprecationWarning"
        if not version.deprecated:
            errors += check.error(place, "can only be set for deprecated versions")
        elif not (0 < len(warning) <= _MAX_WARNING and warning.isprintable()):
            errors += check.error(place, f"must be 1 to {_MAX_WARNING} printable characters")
    if version.subresources.HasField("scale"):
        scale = version.subresources.scale
        place = f"{path}.subresources.scale"
        errors += _field_path_errors(f"{place}.specReplicasPath", scale.spec_replicas_path, ".spec")
        errors += _field_path_errors(f"{place}.statusReplicasPath", scale.status_replicas_path, ".status")
        if selector := scale.label_selector_path:
            errors += _field_path_errors(f"{place}.labelSelectorPath", selector, ".spec", ".status")
    columns = version.additional_printer_columns
    place = f"{path}.additionalPrinterColumns"
    errors += _too_many(place, len(columns))
    errors += check.each(place, columns[:MAX_ITEMS], _column_errors)
    place = f"{path}.selectableFields"
    errors += _too_many(place, len(version.selectable_fields), MAX_SELECTABLE_FIELDS)
    selectable = [field.json_path for field in version.selectable_fields[:MAX_SELECTABLE_FIELDS]]
    for index, json_path in enumerate(selectable):
        errors += _field_path_errors(f"{place}[{index}].jsonPath", json_path)
    return errors + check.unique(place, "jsonPath", selectable)


def _column_errors(column: extensions_pb2.CustomResourceColumnDefinition, path: str) -> FieldErrors:
    errors = check.required(f"{path}.name", column.name)
    errors += check.enum(f"{path}.type", column.type, _COLUMN_TYPES)
    errors += check.enum(f"{path}.format", column.format, _COLUMN_FORMATS)
    if not column.name.isprintable():
        errors += check.error(f"{path}.name", "must have only printable characters")
    json_path = column.json_path
    place = f"{path}.jsonPath"
    if not json_path.startswith("."):
        errors += check.required(place, json_path) or check.error(
            place, "must be a simple json path starting with ."
        )
    # Each `..` searches a whole subtree, so a second one multiplies the time that a table's row takes.
    elif len(json_path) > MAX_PATH or json_path.count("..") > 1:
        errors += check.error(place, f"may have at most {MAX_PATH} characters, and `..` once")
    return errors


def _field_path_errors(path: str, json_path: str, *parents: str) -> FieldErrors:
    if len(json_path) > MAX_PATH or not _FIELD_PATH.fullmatch(json_path):
        return check.required(path, json_path) or check.error(
            path, "must be a path of fields, such as .spec.replicas"
        )
    if parents and not json_path.startswith(tuple(f"{parent}." for parent in parents)):
        return check.error(path, f"should be a json path under {' or '.join(parents)}")
    return []


def _too_many(path: str, count: int, limit: int = MAX_ITEMS) -> FieldErrors:
    return check.error(path, f"has {count} items; at most {limit}") if count > limit else []
