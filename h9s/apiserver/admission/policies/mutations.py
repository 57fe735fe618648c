"""In a worker: evaluates one mutation of a MutatingAdmissionPolicy, and applies it to the object."""

from __future__ import annotations

from typing import Any

import jsonpatch
import orjson

from h9s import cel
from h9s._pb.admission_policies_pb2 import MutatingAdmissionPolicySpec, PolicyMutation
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.custom_resources.versions import served_kind
from h9s.api.kinds import KINDS, Kind
from h9s.api.managed_fields.custom_objects import object_rule
from h9s.api.managed_fields.merge import merge
from h9s.api.managed_fields.paths import Document, flatten, format_path
from h9s.api.manifests.merge_rules import Rule
from h9s.api.patch import json_patch, merge_patch
from h9s.apiserver.admission.policies.exchange import Failure, Inputs, Outcome
from h9s.apiserver.admission.policies.expressions import Environment, ExpressionError
from h9s.errors import InvalidError, TooLargeError


def mutate(inputs: Inputs, serialized: bytes, position: int, definition: bytes) -> Outcome:
    """Apply the mutation at `position` of a serialized MutatingAdmissionPolicySpec.

    The match conditions are evaluated only before the first mutation. `definition` is the serialized
    CustomResourceDefinition of a custom kind, and otherwise empty.
    """
    spec = MutatingAdmissionPolicySpec.FromString(serialized)
    environment = Environment(inputs, spec.variables)
    if position == 0:
        outcome = environment.match(condition.expression for condition in spec.match_conditions)
        if not outcome.matches or outcome.failures:
            return environment.finish(outcome._replace(matches=False))
    try:
        document = _mutated(spec.mutations[position], environment, definition)
        # An empty document says that the object is unchanged.
        outcome = Outcome(document=b"" if document is environment.object else orjson.dumps(document))
    except ExpressionError as error:
        outcome = Outcome(failures=(Failure(str(error)),))
    except (
        cel.EvaluationError,
        InvalidError,
        TooLargeError,
        RecursionError,
        orjson.JSONEncodeError,
    ) as error:
        outcome = Outcome(failures=(Failure(f"mutation {position} cannot be applied: {error}"),))
    return environment.finish(outcome)


def _mutated(mutation: PolicyMutation, environment: Environment, definition: bytes) -> Document:
    document = environment.object
    assert document is not None
    if mutation.patch_type == "JSONPatch":
        operations = environment.evaluate(mutation.json_patch.expression, list)
        return _patched(document, cel.to_json(operations, environment.budget))
    value = environment.evaluate(mutation.apply_configuration.expression, dict)
    config = cel.to_json(value, environment.budget)
    kind = _kind(document, definition)
    # No kind is found for Scale and Binding. They have no lists with keys, so a merge patch is enough.
    return _applied(document, config, object_rule(kind)) if kind else merge_patch(document, config)


def _patched(document: Document, operations: list[Any]) -> Document:
    try:
        return json_patch(document, operations) if operations else document
    except InvalidError as error:
        # As in Kubernetes, a failed `test` operation is no error. It means that the patch does not apply.
        if error.__cause__ and isinstance(error.__cause__.__cause__, jsonpatch.JsonPatchTestFailed):
            return document
        raise


def _applied(document: Document, config: Document, rule: Rule) -> Document:
    """Return the document merged with `config`, as by server-side apply. Raises InvalidError if that would
    replace an atomic list or map, and so lose what it has."""
    live = flatten(document, rule)
    for path, value in flatten(config, rule).items():
        current = live.get(path)
        if isinstance(current, list | dict) and current and current != value:
            raise InvalidError(
                f"may not mutate atomic arrays, maps or structs: {format_path(path)}; use a JSONPatch"
            )
    merged: Document = merge(document, config, rule, clear_unions=False)
    return merged


def _kind(document: Document, definition: bytes) -> Kind | None:
    if definition:
        kind = kind_of_definition(CustomResourceDefinition.FromString(definition))
        return served_kind(kind, document["apiVersion"]) if kind.kind == document["kind"] else None
    return next((kind for kind in KINDS if kind.kind == document["kind"]), None)
