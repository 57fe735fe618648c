"""Asks the cluster for the plan of a change, and prints it.

A change is a list of `Step`s from a dry run. Each has an action, the object to send (`message`), and the
current object (`before`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s._pb.plans_pb2 import PlanResponse
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.cli.errors import print_warning
from h9s.client.objects.planned_changes import operations_to_plan
from h9s.presentation import plans
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s._pb import api_pb2
    from h9s.client.client import Client

#: The exit code if objects would change, and there are no problems.
_CHANGES = 2
#: The exit code if something would not fit or would stop.
_PROBLEMS = 3


class Question(NamedTuple):
    """A request for a plan. The plan predicts the loss of the machines `without_nodes`, or with `any_node`
    that of each single machine. `output` is the value of -o."""

    without_nodes: Sequence[str] = ()
    any_node: bool = False
    output: str | None = None

    async def answer(
        self, client: Client, dry_run: Callable[[], Awaitable[Sequence[Step]]] | None = None
    ) -> int:
        """Print the plan, and return the exit code. `dry_run` gives the change to make first."""
        # Read the revision before the dry run. Any write that the diff misses is then later than this
        # revision, and --if-revision detects it.
        revision = (await client.plan()).revision if dry_run else 0
        steps = await dry_run() if dry_run else None
        plan = await client.plan(
            _operations(steps or ()), without_nodes=self.without_nodes, any_node=self.any_node
        )
        plan.revision = revision or plan.revision
        return _print(plan, steps, any_node=self.any_node, output=self.output)


def _operations(steps: Iterable[Step]) -> list[api_pb2.Operation]:
    """Return the operations for the steps of a dry run. Warn of custom objects, which a plan leaves out."""
    changing = [step for step in steps if step.action is not Action.UNCHANGED]
    if custom := sorted({kind_of(step.message).kind for step in changing if kind_of(step.message).is_custom}):
        print_warning(f"the plan lacks what operators would do about: {', '.join(custom)}")
    return operations_to_plan(changing)


def _print(plan: PlanResponse, steps: Sequence[Step] | None, *, any_node: bool, output: str | None) -> int:
    """Print the plan, and return the exit code. `steps` is None if no change was asked for."""
    changing = [step for step in steps or () if step.action is not Action.UNCHANGED]
    if output:
        from h9s.cli.printers.objects import print_document

        objects = [
            {
                "namespace": step.message.metadata.namespace,
                "name": object_name(step.message),
                "action": step.action.value,
                "diff": _diff(step),
            }
            for step in changing
        ]
        print_document(plans.document(plan, any_node=any_node) | {"objects": objects}, output)
    else:
        parts = [] if steps is None else _change(plan, changing)
        parts += _losses(plan, any_node=any_node)
        click.echo(printable("\n\n".join("\n".join(part) for part in parts if part)))
        for note in plan.notes:
            print_warning(note)
    if plans.problems(plan.change, *plan.losses):
        return _PROBLEMS
    return _CHANGES if changing else 0


def _change(plan: PlanResponse, changing: Sequence[Step]) -> list[list[str]]:
    if not changing:
        return [[f"Nothing would change (revision {plan.revision})."]]
    objects = "1 object would change" if len(changing) == 1 else f"{len(changing)} objects would change"
    ending = (
        "something would not fit or would stop"
        if plans.problems(plan.change)
        else "everything would be healthy"
    )
    return [
        [_diff(step).rstrip("\n") for step in changing],
        ["Pods:", *plans.pod_lines(plan.change)] if plan.change.pods else ["No pod would start or end."],
        list(plans.finding_lines(plan.change.findings)),
        [
            f"{objects}, and {ending}.",
            f"To apply only if they stay as they are now, add --if-revision {plan.revision}",
        ],
    ]


def _losses(plan: PlanResponse, *, any_node: bool) -> list[list[str]]:
    if not plan.losses:
        return []
    lines = []
    for loss in plan.losses:
        lines += [
            plans.headline(loss),
            *(() if any_node else plans.pod_lines(loss)),
            *plans.finding_lines(loss.findings),
        ]
    return [lines, [plans.verdict(plan.losses, any_node=any_node)]]


def _diff(step: Step) -> str:
    from h9s.cli.printers.diffs import unified_diff

    name = object_name(step.message)
    if step.action is Action.PRUNE:
        return f"--- live/{name} is deleted\n"
    return unified_diff(step.before, step.message) or f"{name} gets another field manager\n"
