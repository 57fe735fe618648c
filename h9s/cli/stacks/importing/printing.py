"""Turns the plan of an import into lines for the user. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from h9s.cli.cluster_status import format_size
from h9s.cli.stacks.checking import survival_lines
from h9s.cli.stacks.importing.plan import Plan
from h9s.cli.stacks.importing.project_plan import ProjectPlan
from h9s.cli.stacks.importing.selection import Group
from h9s.diagnosis.verdict import listed


def plan_lines(plan: Plan, *, notes: bool) -> Iterator[str]:
    """Yield the plan. The lines may contain any text of a Compose file, so pass them through `printable`."""
    for name in plan.moved:
        yield f"{name}: was imported earlier"
    for group in plan.groups:
        yield from _group_lines(group, notes=notes)
        yield ""
    yield from (f"warning: {each}" for each in plan.warnings)
    if not notes and any(each.notes for group in plan.groups if group.can_move for each in group.plans):
        yield "Add --notes for the smaller differences from Docker."


def _group_lines(group: Group, *, notes: bool) -> Iterator[str]:
    if len(group.plans) > 1:
        yield f"These move together, in this order: {', '.join(group.names)}"
        yield from (f"  because {each}" for each in group.reasons)
    refused = [each.name for each in group.plans if each.refusals]
    for plan in group.plans:
        if plan.refusals:
            yield f"{plan.name}: refused"
            yield from (f"  error: {line}" for each in plan.refusals for line in each.splitlines())
        elif group.can_move:
            yield from _project_lines(plan, notes=notes)
        else:
            yield f"{plan.name}: must wait for the projects that it moves with"
    yield from (f"error: {each}" for each in group.refusals)
    # The refusal of a project that must go back has its own advice.
    if refused and not any(each.must_go_back for each in group.plans):
        if group.was_interrupted:
            yield f"warning: {group.halfway}"
        elif len(refused) < len(group.plans):
            option = f"--leave {','.join(refused)}"
            yield f"If the others need not reach {listed(refused)}, they can move with {option}."
    if group.can_move:
        yield from (f"warning: {each}" for each in group.warnings)


def _project_lines(plan: ProjectPlan, *, notes: bool) -> Iterator[str]:
    name = "" if plan.found.name == plan.name else f" as the stack {plan.found.name}"
    yield f"{plan.name}: {'loses a function' if plan.losses else 'runs'}{name}"
    if plan.record is not None:
        yield "  its import was interrupted, and goes on"
    for image in plan.images:
        if not image.digest:
            yield f"  loads the image of {image.service} as {image.name}"
    for copy in () if plan.is_copied else plan.data.copies:
        yield f"  copies {copy.title} ({format_size(plan.data.sizes[copy].size_bytes)}) into {copy.claim}"
    yield from (f"  lost: {each}" for each in plan.losses)
    yield from (f"  warning: {each}" for each in plan.warnings)
    yield from (f"  note: {each}" for each in (plan.notes if notes else ()))
    if plan.survival is not None:
        yield from (f"  {each}" for each in survival_lines(plan.survival))
