"""Validates objects after defaulting, when they are created or updated, by the rules of Kubernetes.

Reports all errors, not only the first. The leader validates before every commit, so this must be fast:
nothing here iterates over a message's descriptor.
"""

from __future__ import annotations

import re

from h9s._pb import core_pb2, services_pb2
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.rules import check, ephemeral_containers, rules_of
from h9s.api.rules.check import FieldErrors, RecentError
from h9s.api.rules.metadata import condition_errors, metadata_errors, metadata_update_errors, name_problem
from h9s.errors import FieldError

_INDEX = re.compile(r"\[\d+\]")


def validate_create(message: ApiObject) -> list[FieldError]:
    """Return all errors of a new object whose name has been generated and whose defaults are set."""
    kind = kind_of(message)
    rules = rules_of(type(message))
    errors = metadata_errors(message.metadata, kind) + rules.spec(message) + validate_status(message)
    if isinstance(message, core_pb2.Pod):
        errors += ephemeral_containers.absent(message.spec, "spec")
    if message.metadata.resource_version:
        errors.append(FieldError("metadata.resourceVersion", "must not be set on a new object"))
    return errors


def validate_update(new: ApiObject, old: ApiObject) -> list[FieldError]:
    """Return all errors of an update from `old` to `new`, including changes of immutable fields.

    Parts that have not changed are not validated again. A `RecentError` comes from a rule that released
    versions lacked, and is dropped if `old` has the same error. So an object that earlier, less strict rules
    accepted can still be updated.
    """
    kind = kind_of(new)
    rules = rules_of(type(new))
    errors: FieldErrors = []
    if new.metadata != old.metadata:
        errors += metadata_update_errors(new.metadata, old.metadata)
        errors += metadata_errors(new.metadata, kind)
    # A kind without a status, such as ConfigMap, may have its content outside of `spec`, so it is always
    # checked.
    if not kind.has_status or getattr(new, "spec", None) != getattr(old, "spec", None):
        errors += rules.update(new, old) + rules.spec(new)
    elif isinstance(new, services_pb2.Service) and new.metadata.annotations != old.metadata.annotations:
        # The rules of a Service also check its annotations.
        errors += rules.spec(new)
    if any(isinstance(each, RecentError) for each in errors):
        inherited = {_without_indexes(each) for each in rules.spec(old) if isinstance(each, RecentError)}
        errors = [each for each in errors if _without_indexes(each) not in inherited]
    return errors + validate_status(new)


def _without_indexes(error: FieldError) -> str:
    """Return the error without the positions in lists, which an update may shift."""
    return _INDEX.sub("", str(error))


def validate_status(message: ApiObject) -> list[FieldError]:
    """Return all errors of the object's status. Its other parts are not checked."""
    if status_rule := rules_of(type(message)).status:
        return status_rule(message)
    conditions = getattr(getattr(message, "status", None), "conditions", None)
    return condition_errors(conditions) if conditions else []


def validate_name(kind: Kind, name: str) -> list[FieldError]:
    """Return the errors of a name for an object of this kind."""
    return check.required("metadata.name", name) or check.error("metadata.name", name_problem(kind, name))
