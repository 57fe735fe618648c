"""Rules for the metadata of objects: names, labels, annotations, owners, finalizers."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import meta_pb2
from h9s.api.kinds import KINDS, Kind
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.errors import FieldCode
from h9s.syntax import names
from h9s.syntax.names import LAST_APPLIED, MAX_ANNOTATIONS_BYTES

_NAME_FORMATS = {
    "subdomain": names.dns_subdomain_problem,
    "label": names.dns_label_problem,
    "path segment": names.path_segment_problem,
    "user": names.user_name_problem,
}
_NAME_RULES = {kind.kind: _NAME_FORMATS[kind.name_format] for kind in KINDS}


def metadata_errors(metadata: meta_pb2.ObjectMeta, kind: Kind) -> FieldErrors:
    """Return the errors in an object's metadata, except in its resourceVersion."""
    if metadata.name:
        errors = check.error("metadata.name", name_problem(kind, metadata.name))
    else:
        errors = check.error("metadata.name", "required (or generateName)", FieldCode.REQUIRED)
    if metadata.generate_name:
        # A suffix is added to this prefix, so it may end with dashes.
        prefix = metadata.generate_name.rstrip("-") or "-"
        errors += check.error("metadata.generateName", name_problem(kind, prefix))
    namespace = metadata.namespace
    if kind.namespaced:
        errors += check.dns_label("metadata.namespace", namespace)
    elif namespace:
        errors += check.error("metadata.namespace", f"must not be set: {kind.kind} is not namespaced")
    errors += label_and_annotation_errors(metadata, "metadata")
    errors += owner_errors(metadata)
    for index, finalizer in enumerate(metadata.finalizers):
        errors += check.error(f"metadata.finalizers[{index}]", names.label_key_problem(finalizer))
    return errors


def name_problem(kind: Kind, name: str) -> str:
    """Return what is wrong with an object's name, or ""."""
    # The fallback is for custom kinds.
    return _NAME_RULES.get(kind.kind, names.dns_subdomain_problem)(name)


def label_and_annotation_errors(metadata: meta_pb2.ObjectMeta, path: str) -> FieldErrors:
    """Return the errors in labels and annotations. `path` is that of the metadata."""
    labels = metadata.labels
    annotations = metadata.annotations
    errors = check.labels(labels, f"{path}.labels") if labels else []
    if not annotations:
        return errors
    size = 0
    for key, value in annotations.items():
        # `apply` writes this annotation, and it is as long as the manifest: it does not count.
        if key != LAST_APPLIED:
            size += len(key) + len(value)
        # As in Kubernetes, the key's prefix may have upper case letters, unlike that of labels. So a key that
        # fails is checked again in lower case, and `check.error` adds nothing if that passes.
        if names.label_key_problem(key):
            errors += check.error(f"{path}.annotations[{key}]", names.label_key_problem(key.lower()))
    if size > MAX_ANNOTATIONS_BYTES:
        message = f"{size} characters in total; at most {MAX_ANNOTATIONS_BYTES}"
        errors += check.error(f"{path}.annotations", message)
    return errors


def owner_errors(metadata: meta_pb2.ObjectMeta) -> FieldErrors:
    """Check that every owner reference is complete, and that at most one has `controller`."""
    errors: FieldErrors = []
    controllers = 0
    for index, owner in enumerate(metadata.owner_references):
        path = f"metadata.ownerReferences[{index}]"
        for field, value in (
            ("apiVersion", owner.api_version),
            ("kind", owner.kind),
            ("name", owner.name),
            ("uid", owner.uid),
        ):
            if not value:
                errors += check.error(f"{path}.{field}", check.REQUIRED, FieldCode.REQUIRED)
        if owner.controller:
            controllers += 1
    if controllers > 1:
        errors += check.error("metadata.ownerReferences", "only one owner can be the controller")
    return errors


def metadata_update_errors(new: meta_pb2.ObjectMeta, old: meta_pb2.ObjectMeta) -> FieldErrors:
    """Refuse changes of immutable metadata. Fields that the update omits count as unchanged."""
    errors: FieldErrors = []
    for field, value, before in (
        ("name", new.name, old.name),
        ("namespace", new.namespace, old.namespace),
        ("uid", new.uid, old.uid),
    ):
        is_omitted = not value and field != "name"
        if value != before and not is_omitted:
            errors += check.error(
                f"metadata.{field}", f"cannot be changed (it is {before!r})", FieldCode.IMMUTABLE
            )
    if new.HasField("creation_timestamp") and new.creation_timestamp != old.creation_timestamp:
        errors += check.error("metadata.creationTimestamp", "cannot be changed", FieldCode.IMMUTABLE)
    if old.HasField("deletion_timestamp"):
        if new.HasField("deletion_timestamp") and new.deletion_timestamp != old.deletion_timestamp:
            errors += check.error("metadata.deletionTimestamp", "cannot be changed", FieldCode.IMMUTABLE)
        added = set(new.finalizers) - set(old.finalizers)
        if added:
            message = f"{', '.join(sorted(added))} cannot be added: the object is being deleted"
            errors += check.error("metadata.finalizers", message)
    elif new.HasField("deletion_timestamp"):
        errors += check.error(
            "metadata.deletionTimestamp", "must not be set: the apiserver sets it when the object is deleted"
        )
    return errors


def condition_errors(conditions: Iterable[meta_pb2.Condition]) -> FieldErrors:
    """Check that the types of conditions are unique, and that each status is True, False or Unknown."""
    errors: FieldErrors = []
    path = "status.conditions"
    seen: set[str] = set()
    for index, condition in enumerate(conditions):
        if not condition.type:
            errors += check.error(f"{path}[{index}].type", check.REQUIRED, FieldCode.REQUIRED)
        elif condition.type in seen:
            errors += check.error(
                f"{path}[{index}].type", f"duplicate value: {condition.type!r}", FieldCode.DUPLICATE
            )
        seen.add(condition.type)
        errors += check.enum(f"{path}[{index}].status", condition.status, ("True", "False", "Unknown"))
    return errors
