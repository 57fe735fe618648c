"""The jobs that evaluate expressions. Only a worker calls them, so the apiserver never loads CEL."""

from __future__ import annotations

from h9s.apiserver.admission.policies.exchange import Inputs, Outcome


def match(inputs: Inputs, conditions: tuple[str, ...]) -> Outcome:
    """Evaluate the match conditions of a webhook."""
    from h9s.apiserver.admission.policies.expressions import Environment

    environment = Environment(inputs)
    return environment.finish(environment.match(conditions))


def validate(inputs: Inputs, spec: bytes) -> Outcome:
    """Evaluate a serialized ValidatingAdmissionPolicySpec."""
    from h9s.apiserver.admission.policies import expressions

    return expressions.validate(inputs, spec)


def mutate(inputs: Inputs, spec: bytes, position: int, definition: bytes) -> Outcome:
    """Apply the mutation at `position` of a serialized MutatingAdmissionPolicySpec. The match conditions are
    evaluated only before the first mutation. `definition` is the serialized CustomResourceDefinition of a
    custom kind, and otherwise empty."""
    from h9s.apiserver.admission.policies import mutations

    return mutations.mutate(inputs, spec, position, definition)
