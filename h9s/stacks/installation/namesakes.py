"""Gives other names to stacks that would get the same namespace, and says what that changes. Pure.

A folder may hold the stacks of several machines, such as `east/agent` and `west/agent`. One of them keeps its
name: the first that another stack refers to, or else the first. The others get the folder in which their
paths differ in front of theirs, as in `west-agent`, or else a number after it.

Docker makes the names of networks, volumes and containers from the name of their stack. A stack that uses
such a name is taken to mean the nearest of the namesakes. If that one is renamed, the stack loses a function.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from h9s.compose import Project
from h9s.compose.conversion.traefik.labels import labels_of, named
from h9s.compose.project import KeyPath
from h9s.stacks.installation import docker_names
from h9s.stacks.installation.dependencies import nearest
from h9s.stacks.installation.sharing import Loss
from h9s.stacks.members import plain_name

_MAX_LENGTH = 63


class Namesake(NamedTuple):
    """A stack with the name that Docker gives it, and the absolute path of its first file."""

    name: str
    file: str
    project: Project


class _Reference(NamedTuple):
    """The use of a name that Docker makes from the name of a stack."""

    user: Namesake
    key: KeyPath
    #: The name that is used, such as `shop_default`.
    text: str
    meant: Namesake


def choose_names(stacks: Sequence[Namesake]) -> dict[str, str]:
    """Return the new name of each stack that needs one, by its file."""
    referred_to = {reference.meant.file for reference in _references(stacks)}
    taken = {plain_name(stack.name) for stack in stacks}
    new_names = {}
    for group in _groups(stacks):
        keeper = next((stack for stack in group if stack.file in referred_to), group[0])
        for stack in group:
            if stack is not keeper:
                name = next(each for each in _proposals(stack, keeper) if plain_name(each) not in taken)
                taken.add(plain_name(name))
                new_names[stack.file] = name
    return new_names


def renaming_losses(stacks: Sequence[Namesake], new_names: Mapping[str, str]) -> Iterator[Loss]:
    """Yield what stacks lose because namesakes get these new names, and run in one cluster."""
    for user, key, text, meant in _references(stacks):
        if meant.file in new_names:
            new_name = new_names[meant.file]
            problem = (
                f"{text} belongs to a stack that is deployed as {new_name}: write that in the place of"
                f" {meant.name}"
            )
            yield Loss(new_names.get(user.file, user.name), user.project.places.describe(key, problem))
    for group in _groups(stacks):
        owners: dict[str, str] = {}
        for stack in sorted(group, key=lambda each: each.file in new_names):
            name = new_names.get(stack.file, stack.name)
            for router, service in _routers(stack.project).items():
                if (owner := owners.setdefault(router, name)) != name:
                    problem = f"stack {owner} has a router {router} too, and one Traefik sees both: rename it"
                    yield Loss(name, stack.project.places.describe(("services", service, "labels"), problem))


def _groups(stacks: Sequence[Namesake]) -> list[list[Namesake]]:
    """Return the sets of several stacks that would get one namespace."""
    by_namespace: dict[str, list[Namesake]] = {}
    for stack in stacks:
        by_namespace.setdefault(plain_name(stack.name), []).append(stack)
    return [group for group in by_namespace.values() if len(group) > 1]


def _proposals(stack: Namesake, keeper: Namesake) -> Iterator[str]:
    """Yield ever more names for a stack, the best first."""
    other_parts = Path(keeper.file).parts
    folders = [plain_name(part) for part in Path(stack.file).parent.parts if part not in other_parts]
    folders = [folder for folder in folders if folder and folder != plain_name(stack.name)]
    for count in range(1, len(folders) + 1):
        name = "-".join([*folders[:count], stack.name])
        if len(name) <= _MAX_LENGTH:
            yield name
    for number in itertools.count(2):
        ending = f"-{number}"
        yield stack.name[: _MAX_LENGTH - len(ending)] + ending


def _references(stacks: Sequence[Namesake]) -> Iterator[_Reference]:
    """Yield the references of all stacks to those that have a namesake."""
    owners: dict[str, dict[str, Namesake]] = {}
    for group in _groups(stacks):
        for stack in group:
            for text in _generated_names(stack):
                owners.setdefault(text, {})[stack.file] = stack
    if not owners:
        return
    for user in stacks:
        for key, text in _used_names(user.project):
            candidates = owners.get(text, {})
            if candidates:
                yield _Reference(user, key, text, candidates[min(nearest(user.file, candidates))])


def _generated_names(stack: Namesake) -> set[str]:
    """Return the names of the stack's networks, volumes and containers that contain its own name."""
    project = stack.project
    keys = {"default", *project.model["networks"]} - set(docker_names.given_names(project, "networks"))
    keys |= set(project.model["volumes"]) - set(docker_names.given_names(project, "volumes"))
    names = {docker_names.prefixed_name(stack.name, key) for key in keys}
    for service in project.services:
        names |= docker_names.generated_host_names(stack.name, service)
    return names


def _used_names(project: Project) -> Iterator[tuple[KeyPath, str]]:
    for section in ("networks", "volumes"):
        for key, name in docker_names.given_names(project, section).items():
            yield (section, key), name
    for name, service in project.services.items():
        addresses = docker_names.addresses_in_settings(service, docker_names.all_labels_of(service).items())
        for host in sorted({address.host for address in addresses}):
            yield ("services", name), host


def _routers(project: Project) -> dict[str, str]:
    """Return the service that has each of Traefik's routers."""
    return {
        router: name
        for name, service in project.services.items()
        for router in named(labels_of(service), "routers")
    }
