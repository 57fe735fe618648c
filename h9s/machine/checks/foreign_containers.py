"""Checks for `h9s doctor` which containers outside of h9s mount the folders of this node's pods. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.workloads import pods
from h9s.diagnosis.foreign_containers import on_folders_of, worst_of_each
from h9s.diagnosis.verdict import Verdict, listed
from h9s.machine.checks.finding import Check


def foreign_container_checks(own_pods: Iterable[Pod]) -> Iterator[Check]:
    """Yield a check with the writers, and one that names the others, if there are any of each."""
    by_stack: dict[str, list[Pod]] = {}
    for pod in filter(pods.is_active, own_pods):
        by_stack.setdefault(pod.metadata.labels.get(STACK_LABEL, ""), []).append(pod)
    verdicts: list[Verdict] = []
    for stack, members in sorted(by_stack.items()):
        found = worst_of_each(finding for pod in members for finding in on_folders_of(pod))
        verdicts += [each._replace(cause=f"stack {stack}: {each.cause}") for each in found]
    if writers := tuple(each for each in verdicts if each.is_unwell):
        yield Check("second writers", "", writers)
    if others := [each.cause for each in verdicts if not each.is_unwell]:
        yield Check("other containers", listed(others, limit=10))
