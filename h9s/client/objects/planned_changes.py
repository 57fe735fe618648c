"""Turns the steps of a dry run into the operations whose effect a plan predicts. Pure."""

from __future__ import annotations

import copy
from collections.abc import Iterable

from h9s._pb import api_pb2
from h9s._pb.batch_pb2 import Job
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.client import operations
from h9s.client.objects.updates import write_operation


def operations_to_plan(steps: Iterable[Step]) -> list[api_pb2.Operation]:
    """Return the operations for the steps of a dry run. Custom objects are left out: they only have an effect
    through their operators, and a plan runs none."""
    changing = [step for step in steps if step.action is not Action.UNCHANGED]
    writes = []
    # Pruned objects come first, then the writes in the order of creation.
    for step in sorted(
        changing, key=lambda each: (each.action is not Action.PRUNE, operations.creation_order(each.message))
    ):
        if kind_of(step.message).is_custom or kind_of(step.message).kind == "CustomResourceDefinition":
            continue
        # An existing object that is not updated is pruned, or deleted and created again.
        if step.action is not Action.UPDATE and step.before is not None:
            writes.append(operations.delete(step.before))
        if step.action is not Action.PRUNE:
            obj = copy.deepcopy(step.message)
            exists = step.action is Action.UPDATE
            if isinstance(obj, Job) and not (exists or obj.spec.manual_selector):
                # The dry run has generated the selector from a uid that the real Job will not have.
                obj.spec.ClearField("selector")
            writes.append(write_operation(obj, exists=exists, patch=True))
    return writes
