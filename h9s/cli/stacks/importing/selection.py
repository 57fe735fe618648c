"""Chooses the projects that an import is about, and puts them into groups.

The projects are judged together, as `stack check` judges an installation. That gives each its options, the
order of the deploys, and its verdict on survival.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from h9s.cli.stacks.importing import groups
from h9s.cli.stacks.importing.containers import NO_RESTART, Container
from h9s.cli.stacks.importing.project_plan import ProjectPlan
from h9s.cli.stacks.importing.projects import DockerProject, find_projects, read_files
from h9s.cli.stacks.importing.records import Phase, Record
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError
from h9s.stacks.installation.check import Checked, check_installation
from h9s.stacks.installation.findings import Circumstances
from h9s.stacks.installation.search import Found
from h9s.syntax.suggestions import suggestion

_STAYS = "it stays under Compose"


@dataclass(frozen=True)
class Wishes:
    """The arguments and options of the command."""

    projects: Sequence[str] = ()
    leave: Sequence[str] = ()
    name: str = ""
    replicate_folders: bool = False
    hide_from: Sequence[str] = ()
    without_backups: bool = False
    copy_files: Sequence[str] = ()
    replace_volumes: bool = False
    dry_run: bool = False
    timeout: float = 0.0


@dataclass
class Group:
    """Projects that move together, in the order of their deploys."""

    plans: list[ProjectPlan]
    #: Why they move together.
    reasons: list[str] = field(default_factory=list)
    #: Why they cannot move, apart from the refusals of single projects.
    refusals: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    @property
    def names(self) -> list[str]:
        return [each.name for each in self.plans]

    @property
    def can_move(self) -> bool:
        return not self.refusals and not any(each.refusals for each in self.plans)

    @property
    def was_interrupted(self) -> bool:
        """Whether an earlier import has stopped its containers, and has not finished."""
        return any(each.record and each.record.phase is not Phase.MOVED for each in self.plans)

    @property
    def halfway(self) -> str:
        """What to tell the user while the group is between Docker and the cluster."""
        return (
            f"the import of {listed(self.names)} is unfinished, so services may be down. Run the command"
            f" again to go on, or `howbectl stack import --undo {' '.join(self.names)}` to go back"
        )


class Selection:
    """The Compose projects of this machine, and the plans of those that the user has chosen."""

    def __init__(
        self,
        containers: Sequence[Container],
        records: Mapping[str, Record],
        removed: Collection[str],
        wishes: Wishes,
    ) -> None:
        self._records, self._wishes = records, wishes
        #: All containers. Those that an import has stopped count as running, because their stacks do.
        self.containers = [
            records[each.project].as_before(each) if each.project in records else each for each in containers
        ]
        now = find_projects(containers)
        for name in (*wishes.projects, *wishes.leave):
            if name not in now:
                known = f"; it has {', '.join(now)}" if now else ""
                raise CommandError(
                    f"this machine has no Compose project {name}{suggestion(name, now) or known}"
                )
        #: The projects that run, that were named, or that an import has stopped, as they were before that.
        self._projects = {
            name: project
            for name, project in find_projects(self.containers).items()
            if project.is_running or name in records or name in wishes.projects
        }
        self.found = {
            name: read_files(project, self._stack_name(name), os.environ)
            for name, project in self._projects.items()
        }
        self.moved: list[str] = []
        self.plans: dict[str, ProjectPlan] = {}
        for name in self._chosen():
            record = records.get(name)
            problems = _record_problem(record, now[name], is_removed=name in removed)
            if record is not None and record.phase is Phase.MOVED and not problems:
                self.moved.append(name)
                continue
            plan = ProjectPlan(self._projects[name], self.found[name], record)
            plan.must_go_back = bool(problems)
            plan.refusals += problems or plan.found.problem.splitlines()
            self.plans[name] = plan

    def _stack_name(self, project: str) -> str:
        if project in self._records:
            return self._records[project].stack
        if self._wishes.name and project in self._wishes.projects:
            return self._wishes.name
        return project

    def _chosen(self) -> list[str]:
        """Return the projects that the user means. An interrupted group goes on as a whole."""
        asked = set(self._wishes.projects or self._projects).difference(self._wishes.leave)
        for name in asked & self._records.keys():
            if self._records[name].phase is not Phase.MOVED:
                asked.update(self._records[name].group)
        return [name for name in self._projects if name in asked]

    def files_to_copy(self) -> dict[str, list[str]]:
        """Return the paths of `--copy-files` that each stack mounts. Raises CommandError for one that none
        does."""
        by_stack = {}
        for plan in self.plans.values():
            sources = {mount.source for each in plan.running.containers for mount in each.mounts}
            by_stack[plan.found.name] = [path for path in self._wishes.copy_files if path in sources]
        for path in self._wishes.copy_files:
            if self.plans and not any(path in paths for paths in by_stack.values()):
                raise CommandError(f"--copy-files names {path}, which none of these projects mounts")
        return by_stack

    def check(self, circumstances: Circumstances, staying: Collection[str] = ()) -> dict[str, Checked]:
        """Judge all projects together, and return the results by project, in the order of the deploys. Those
        that do not move count as refused."""
        installation: list[Found] = []
        for name, found in self.found.items():
            if name in staying or self._stays_with_docker(name):
                installation.append(replace(found, problem=_STAYS))
            else:
                installation.append(found)
        # The check may give a stack another name, but keeps its project.
        names = {id(found.project): name for name, found in self.found.items() if found.project is not None}
        checked = {}
        for result in check_installation(installation, circumstances):
            if result.found.project is not None:
                checked[names[id(result.found.project)]] = result
        return checked

    def _stays_with_docker(self, name: str) -> bool:
        if name in self.plans:
            return bool(self.plans[name].refusals)
        return name not in self._records

    def in_groups(self, checked: Mapping[str, Checked]) -> list[Group]:
        """Return the chosen projects in their groups, and add the check's refusals to their plans."""
        for name, plan in self.plans.items():
            if not plan.refusals:
                plan.refusals += checked[name].refusals
        project_of = {result.found.name: name for name, result in checked.items()}
        calls = {name: [project_of[each.callee] for each in result.calls] for name, result in checked.items()}
        # Readers of labels come first, because the other stacks are converted for them.
        readers = [name for name, result in checked.items() if result.options.docker_socket]
        # Of the others, those with data take longest to start.
        names = sorted(dict.fromkeys([*checked, *self.plans]), key=lambda name: not self._has_data(name))
        order = groups.in_order(names, readers, calls)
        order = [name for name in order if name in self.plans]

        interrupted = {tuple(self._records[name].group) for name in order if name in self._records}
        found = [
            Group([self.plans[name] for name in names if name in order]) for names in sorted(interrupted)
        ]
        networks = {name: each.networks for name, each in self._projects.items() if name not in self._records}
        links = groups.find_links(networks, calls)
        for members in groups.find_groups([name for name in order if name not in self._records], links):
            own_links = [link for link in links if not link.projects.isdisjoint(members)]
            found.append(self._group(members, own_links))
        return found

    def _has_data(self, name: str) -> bool:
        mounts = (mount for each in self._projects[name].containers for mount in each.mounts)
        return any(mount.is_written for mount in mounts)

    def _group(self, names: Sequence[str], links: Sequence[groups.Link]) -> Group:
        group = Group([self.plans[name] for name in names])
        for link in links:
            if len(link.projects.intersection(names)) > 1:
                group.reasons.append(link.reason)
            outside = link.projects.difference(names)
            if unasked := sorted(outside.difference(self._wishes.leave)):
                group.refusals.append(
                    f"{link.reason}, so they must move together. Add {' '.join(unasked)} to the command, or"
                    f" --leave {','.join(unasked)} if they need not reach each other"
                )
            elif outside:
                group.warnings.append(
                    f"{link.reason}, but what stays under Compose ({listed(sorted(outside))}) and what moves"
                    " no longer find each other by name"
                )
        networks = {network for plan in group.plans for network in plan.running.networks}
        for container in self.containers:
            shared = container.named_networks & networks
            if container.is_running and not container.project and shared:
                group.warnings.append(
                    f"the container {container.name} on the network {min(shared)} is not from Compose, so it"
                    " stays behind, and no longer finds these services by name"
                )
        return group

    def add_verdicts(self, found_groups: Sequence[Group], circumstances: Circumstances) -> None:
        """Judge the projects again, now that it is known which of them move, and with which folders."""
        staying = [name for group in found_groups if not group.can_move for name in group.names]
        copies = [each for plan in self.plans.values() for each in plan.data.copies]
        adopted = [str(each.source) for each in copies if each.is_host_folder]
        checked = self.check(replace(circumstances, adopted_folders=adopted), staying)
        for name, plan in self.plans.items():
            result = checked.get(name)
            if result is not None and result.conversion is not None and name not in staying:
                # The check's own conversion did not know the images, so only its losses between stacks count.
                plan.losses += (each for each in result.losses if each not in result.conversion.losses)
                plan.survival, plan.command = result.survival, result.command


def _record_problem(record: Record | None, project: DockerProject, *, is_removed: bool) -> list[str]:
    """Return why an earlier import keeps the project from being imported now."""
    if record is None or record.phase is Phase.STOPPING:
        return []
    undo = f"`howbectl stack import --undo {' '.join(record.group)}`"
    if is_removed:
        return [
            f"it was imported as the stack {record.stack}, which has been removed since. Run {undo} to"
            " give its containers their restart policies back. After that, it can be imported again"
        ]
    if record.phase is Phase.GOING_BACK:
        return [f"its way back to Docker was interrupted: run {undo}"]
    if record.phase is Phase.DEPLOYING and record.has_run_since(project.containers):
        return [
            f"its containers have run since their data was copied, perhaps beside the stack: run {undo}, and"
            " import it again"
        ]
    if any(each.is_running or each.restart_policy != NO_RESTART for each in project.containers):
        return [
            f"it was imported as the stack {record.stack}, but its containers were started again. To keep the"
            f" stack, run `docker compose down`. The stack then lacks what the containers have written. To"
            f" keep the containers, run {undo}"
        ]
    return []
