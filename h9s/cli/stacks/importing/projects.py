"""Finds the Compose projects of this machine, and reads their files as Compose has read them.

Compose writes into each container's labels which files, env files and folder it has used. It does not record
the profiles, so those follow from the services that have containers. Nor does it record the variables of the
shell, so those of this command's shell count.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from h9s.cli.stacks.importing.containers import Container
from h9s.compose import Project, read_project
from h9s.errors import InvalidError
from h9s.stacks.installation.search import Found

_EVERY_PROFILE = "*"


@dataclass(frozen=True)
class DockerProject:
    """A Compose project on this machine."""

    name: str
    containers: Sequence[Container]

    @property
    def is_running(self) -> bool:
        return any(each.is_running for each in self.containers)

    @property
    def in_use(self) -> list[Container]:
        """Its running containers, or all of them if the whole project is stopped."""
        services = [each for each in self.containers if not each.is_one_off]
        return [each for each in services if each.is_running] or services

    @property
    def networks(self) -> set[str]:
        """The networks on which its containers find others by their names."""
        return {name for each in self.in_use for name in each.named_networks}

    def containers_of(self, service: str) -> list[Container]:
        """Return the replicas of a service."""
        return [each for each in self.containers if each.service == service and not each.is_one_off]


def find_projects(containers: Sequence[Container]) -> dict[str, DockerProject]:
    """Return the projects that these containers belong to, ordered by their names."""
    names = sorted({each.project for each in containers} - {""})
    return {
        name: DockerProject(name, [each for each in containers if each.project == name]) for name in names
    }


def read_files(project: DockerProject, stack: str, environment: Mapping[str, str]) -> Found:
    """Return what the project's files say, as the stack of this name. If they cannot be read, the result
    says why."""
    # Compose keeps a container whose settings stay the same, so only the newest has current labels.
    newest = max(project.containers, key=lambda each: (not each.is_one_off, each.inspected["Created"]))
    folder = newest.compose_label("project.working_dir")
    written = newest.compose_label("project.config_files")
    if not folder or written in ("", "-"):
        return Found(stack, [], [], None, "its containers do not say which Compose files they come from")
    files = _paths(written, folder)
    env_files = _paths(newest.compose_label("project.environment_file"), folder)
    own_env_file = os.path.join(folder, ".env")
    if not env_files and os.path.dirname(files[0]) != folder and os.path.isfile(own_env_file):
        env_files = [own_env_file]
    variables = {name: value for name, value in environment.items() if not name.startswith("COMPOSE_")}
    variables["PWD"] = folder

    def read(profiles: Sequence[str]) -> Project:
        return read_project(
            files, environment=variables, env_files=env_files, profiles=profiles, name=project.name
        )

    profiles: list[str] = []
    try:
        services = {each.service for each in project.in_use}
        profiles = _profiles_for(services, read([_EVERY_PROFILE]))
        content, problem = read(profiles), ""
    except InvalidError:
        # A service of a profile that is not in use may lack a file or a variable.
        try:
            content, problem = read(profiles), ""
        except InvalidError as error:
            content, problem = None, error.message
    arguments = [word for file in files for word in ("-c", file)]
    arguments += [word for file in env_files for word in ("--env-file", file)]
    arguments += [word for profile in profiles for word in ("--profile", profile)]
    return Found(stack, files, arguments, content, problem)


def _paths(label: str, folder: str) -> list[str]:
    """Return the paths of a label as absolute ones. Compose 1 wrote them as they were typed."""
    return [os.path.join(folder, path) for path in label.split(",") if path]


def _profiles_for(running: Collection[str], everything: Project) -> list[str]:
    """Return the profiles that turn these services on, with as few other services as possible."""
    members: dict[str, set[str]] = {}
    for name, service in everything.services.items():
        for profile in service.get("profiles", ()):
            members.setdefault(profile, set()).add(name)
    chosen: set[str] = set()
    for name in sorted(running):
        own = everything.services.get(name, {}).get("profiles", ())
        if own and chosen.isdisjoint(own):
            chosen.add(min(own, key=lambda profile: len(members[profile].difference(running))))
    return sorted(chosen)
