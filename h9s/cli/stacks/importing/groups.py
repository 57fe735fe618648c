"""Finds the projects that have to move together. Pure.

A container of Docker cannot resolve the name of a pod, and a pod cannot resolve the name of a container. So
two projects are *linked* if they share a network, or if one is known to call the other. The links of a
project, and their links in turn, make up its *group*.

A shared network counts even if no setting names the other project, because a program may keep that name in
its database.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from h9s.diagnosis.verdict import listed


@dataclass(frozen=True)
class Link:
    """Projects that reach each other, and how."""

    projects: frozenset[str]
    reason: str


def find_links(networks: Mapping[str, Collection[str]], calls: Mapping[str, Collection[str]]) -> list[Link]:
    """Return the links, given the networks of each project, and the projects that each one calls."""
    members: dict[str, set[str]] = {}
    for project, names in networks.items():
        for name in names:
            members.setdefault(name, set()).add(project)
    links = []
    for name, projects in sorted(members.items()):
        if len(projects) > 1:
            links.append(Link(frozenset(projects), f"{listed(sorted(projects))} share the network {name}"))
    for caller, callees in calls.items():
        for callee in callees:
            pair = frozenset({caller, callee})
            if pair <= networks.keys() and not any(pair <= link.projects for link in links):
                links.append(Link(pair, f"{caller} calls {callee}"))
    return links


def find_groups(projects: Sequence[str], links: Sequence[Link]) -> list[list[str]]:
    """Return these projects in their groups. The groups, and the projects in each, keep their order."""
    group_of = {project: {project} for project in projects}
    for link in links:
        joined = {each for project in link.projects if project in group_of for each in group_of[project]}
        for project in joined:
            group_of[project] = joined
    groups: list[list[str]] = []
    for project in projects:
        if not any(project in group for group in groups):
            groups.append([each for each in projects if each in group_of[project]])
    return groups


def in_order(
    projects: Sequence[str], first: Sequence[str], calls: Mapping[str, Collection[str]]
) -> list[str]:
    """Return the projects, each after those that it calls, as far as they do not call each other.

    Those in `first` come before all others, in their own order.
    """
    ordered = list(first)
    seen = set(ordered)

    def add(project: str) -> None:
        if project in seen or project not in projects:
            return
        seen.add(project)
        for callee in calls.get(project, ()):
            add(callee)
        ordered.append(project)

    for project in projects:
        add(project)
    return ordered
