"""Decides to which node each host folder ties the services of a stack. Pure; raises RefusedError.

A service stays where it has had the folder, unless its placement no longer allows that. Only a folder that
no writer has had yet is looked for. Folders and volumes that services have together must meet on one node.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from h9s._pb.host_folders_pb2 import FindFoldersResponse, HostFolder
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import new_claim
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.host_folders import EMPTY, FILLED, MISSING, UNKNOWN, is_inside
from h9s.errors import RefusedError
from h9s.stacks.data import ADVICE
from h9s.stacks.members import Stack

_CHOOSE = "choose the machine in deploy.placement.constraints, as with `node.hostname == {}`"


@dataclass(frozen=True)
class Service:
    """The data and the present place of one service of the stack."""

    name: str
    #: Its `host_folders.data_paths` that are not shared and not adopted.
    paths: Mapping[str, bool]
    has_one_pod: bool = True
    #: Its claims that are on one node.
    claims: frozenset[str] = frozenset()
    #: The paths that it has now, and its node if it runs on one.
    earlier: Collection[str] = ()
    node: str = ""

    def paths_in(self, folder: str) -> list[str]:
        return [path for path in self.paths if is_inside(path, folder)]

    def writes(self, folder: str) -> bool:
        return any(self.paths[path] for path in self.paths_in(folder))

    def had(self, folder: str) -> bool:
        return any(host_folders.overlaps(old, new) for old in self.earlier for new in self.paths_in(folder))


@dataclass
class Ties:
    """`steps`: for the claims of folders. `nodes`: where the stack's other claims have to be, by name."""

    steps: list[Step] = field(default_factory=list)
    nodes: dict[str, str] = field(default_factory=dict)
    notes_by_folder: dict[str, list[str]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    @property
    def notes(self) -> list[str]:
        """The notes about all folders."""
        return [note for notes in self.notes_by_folder.values() for note in notes]

    def add_note(self, folder: str, note: str) -> None:
        """Add something that the user should know about a folder."""
        self.notes_by_folder.setdefault(folder, []).append(note)


@dataclass
class _Folder:
    path: str
    #: The nodes on which the folder may be.
    options: set[str]
    #: The services that go to its node.
    joined: list[Service]
    #: The node of each service that has this path elsewhere; "" for one that may run anywhere.
    apart: dict[str, str]
    #: The claims that it has, or replaces because they stand for parts of it.
    earlier: list[PersistentVolumeClaim]
    node: str = ""
    placed_with: Sequence[str] = ()

    @property
    def claim(self) -> PersistentVolumeClaim | None:
        return next((each for each in self.earlier if host_folders.folder_of(each) == self.path), None)


class Nodes:
    """What the nodes have answered."""

    def __init__(self, found: FindFoldersResponse) -> None:
        self._by_name = {node.node_name: node for node in found.nodes}
        self.names = set(self._by_name)

    def allowed(self, service: Service) -> set[str]:
        """The nodes that the placement of the service allows."""
        return {name for name, node in self._by_name.items() if service.name in node.allowed_services}

    def reachable(self, services: Iterable[Service]) -> set[str]:
        """The nodes that can mount the volumes of all these services."""
        names = {each.name for each in services}
        return {name for name, node in self._by_name.items() if names.issubset(node.reachable_services)}

    def seen(self, node: str, paths: Iterable[str]) -> list[HostFolder]:
        """What this node has at each of the paths."""
        folders = self._by_name[node].folders
        return [folders[path] if path in folders else HostFolder(state=UNKNOWN) for path in paths]

    def having(self, state: str, paths: Collection[str]) -> set[str]:
        """The nodes on which one of the paths is in this state. Another stack's tie counts as files."""
        return {
            name
            for name in self.names
            if any(each.state == state or (each.tied and state == FILLED) for each in self.seen(name, paths))
        }

    def are_one(self, names: Collection[str], paths: Collection[str]) -> bool:
        """Whether these nodes see the very same folders, as those of `h9s up` do."""
        identities = {tuple(each.identity for each in self.seen(name, paths)) for name in names}
        return len(names) == 1 or (len(identities) == 1 and any(*identities))

    def problem(self, node: str, paths: Iterable[str]) -> str:
        """Why nothing is known of these paths on the node."""
        return f"node {node} " + next(
            filter(None, (it.problem for it in self.seen(node, paths))), "is silent"
        )

    def best(self, names: Iterable[str]) -> str:
        """Choose among these nodes, and prefer one that can start a pod now."""
        return min(names, key=lambda it: (it not in self.names or not self._by_name[it].takes_pods, it))


class Planner:
    """`claims`: those of the stack's folders that are not adopted. `may_lose`: a service may be sent to a
    node that lacks its files."""

    def __init__(
        self,
        stack: Stack,
        services: Sequence[Service],
        claims: Sequence[PersistentVolumeClaim],
        found: FindFoldersResponse,
        *,
        may_lose: bool,
    ) -> None:
        self._stack, self._services, self._claims = stack, services, claims
        self._nodes, self._may_lose = Nodes(found), may_lose
        self._ties = Ties()

    def plan(self) -> Ties:
        """Decide the ties of all folders. A planner can do this only once."""
        paths = {path for each in self._services if each.has_one_pod for path in each.paths}
        paths |= {
            it for it in map(host_folders.folder_of, self._claims) if any(is_inside(p, it) for p in paths)
        }
        roots = [path for path in paths if not any(is_inside(path, it) for it in paths - {path})]
        folders = [folder for root in sorted(roots) if (folder := self._folder(root))]
        self._bring_together(folders)
        for folder in folders:
            self._write(folder)
        for claim in self._claims:
            # Only services with several replicas may be left, which are free from now on.
            path = host_folders.folder_of(claim)
            free = {each.name: "" for each in self._services if each.paths_in(path)}
            if free and not any(is_inside(path, each.path) for each in folders):
                self._write(_Folder(path, set(), [], free, [claim], host_folders.node_of(claim)))
        return self._ties

    # -- one folder

    def _folder(self, path: str) -> _Folder | None:
        """Find the nodes for a folder. Returns None if it is only read, and no single machine has it."""
        earlier = [each for each in self._claims if is_inside(host_folders.folder_of(each), path)]
        everybody = [each for each in self._services if each.paths_in(path)]
        users = sorted((each for each in everybody if each.has_one_pod), key=lambda it: not it.writes(path))
        before = {each.name: self._node_before(each, path, earlier) for each in users}
        homes = {each.name: before[each.name] for each in users if self._may_stay(each, before[each.name])}
        if earlier and self._has_left(path, users, set(homes.values())):
            homes = {}
        moved = [each for each in users if before[each.name] and each.name not in homes and each.writes(path)]
        leading = [each for each in users if each.writes(path)] or (users if earlier else [])
        settled = [homes[each.name] for each in leading if each.name in homes]
        if settled:
            tied = [node for node in map(host_folders.node_of, earlier) if node in settled]
            options = {(tied or settled)[0]}
        elif leading:
            options = self._find(path, users, has_moved=bool(moved))
            if earlier:
                # Those that have read the writers' files follow them.
                apart = {name for each in earlier for name in host_folders.services_apart(each)}
                homes = {name: node for name, node in homes.items() if name in apart}
        elif not (options := self._find_read_only(path, users)):
            return None
        folder = _Folder(path, options, [], {it.name: "" for it in everybody if not it.has_one_pod}, earlier)
        for each in users:
            allowed = self._nodes.allowed(each)
            if each.name in homes and homes[each.name] not in options:
                folder.apart[each.name] = homes[each.name]
            elif each.name not in homes and allowed and not options <= allowed:
                folder.apart[each.name] = self._nodes.best(self._find(path, [each], has_moved=each in moved))
            else:
                folder.joined.append(each)
                folder.options = {homes[each.name]} if each.name in homes else folder.options
        return folder if folder.joined else None

    def _node_before(self, service: Service, path: str, earlier: Sequence[PersistentVolumeClaim]) -> str:
        running = service.node if service.had(path) else ""
        for claim in earlier:
            if any(host_folders.overlaps(it, host_folders.folder_of(claim)) for it in service.paths_in(path)):
                return (
                    host_folders.services_apart(claim).get(service.name, host_folders.node_of(claim))
                    or running
                )
        return running

    def _has_left(self, path: str, users: Sequence[Service], homes: set[str]) -> bool:
        """Whether somebody has carried the files to another machine while no service ran."""
        written = {it for each in users for it in each.paths_in(path) if each.paths[it]}
        filled, unknown = self._nodes.having(FILLED, written), self._nodes.having(UNKNOWN, written)
        is_stopped = not any(each.node for each in users)
        return is_stopped and homes.isdisjoint(filled | unknown) and bool(filled & self._candidates(users)[0])

    def _may_stay(self, service: Service, node: str) -> bool:
        """A placement that allows no node at all may wait for a machine to join."""
        allowed = self._nodes.allowed(service)
        return bool(node) and (node in allowed or not allowed)

    def _candidates(self, users: Sequence[Service]) -> tuple[set[str], list[Service]]:
        """The nodes that the first service allows, narrowed by each further service that can run on one of
        them; and those services."""
        allowed, together = self._nodes.allowed(users[0]), list[Service]()
        for each in users:
            if common := allowed & self._nodes.allowed(each):
                allowed, together = common, [*together, each]
        return allowed, together

    def _find(self, path: str, users: Sequence[Service], *, has_moved: bool) -> set[str]:
        """The nodes that would do for a folder that is written. `has_moved`: it was on another one."""
        nodes = self._nodes
        allowed, together = self._candidates(users)
        usable = allowed & nodes.reachable(together)
        paths = {it for each in users for it in each.paths_in(path)}
        written = {it for each in users for it in each.paths_in(path) if each.paths[it]} or paths
        filled, unknown = nodes.having(FILLED, written), nodes.having(UNKNOWN, written)
        if not filled and nodes.are_one(around := nodes.having(FILLED, paths), paths):
            filled = around
        if has_moved and not (filled & allowed or self._may_lose):
            raise RefusedError(
                f"service {users[0].name} would lose the files in {path}: its machine is gone or no longer"
                " allowed, and no machine that it may run on has any. Copy them there, restore them from a"
                f" backup, or move them with `howbectl volume move`; or {ADVICE}"
            )
        if len(allowed) > 1:
            # The files may be on a node that is away, unless they are where the volumes are.
            for name in sorted(unknown & (usable if filled & usable else allowed))[:1]:
                raise RefusedError(
                    f"cannot tell which machine has {path}: {nodes.problem(name, written)}. Deploy again when"
                    f" that is mended, or {_CHOOSE.format('NAME')}"
                )
        if not (having := filled & allowed):
            if filled:
                self._ties.warnings.append(
                    f"{path} has files on {_listed(filled)}, where the placement does not let service"
                    f" {users[0].name} run: it starts without them"
                )
            # Somebody may have prepared it, with the owner that the service needs.
            return usable & nodes.having(EMPTY, written) or usable or allowed
        if not having & usable:
            raise RefusedError(
                f"{path} is on {_listed(having)}, but other volumes of its services are not: bring them there"
                " with `howbectl volume move --node`"
            )
        if not nodes.are_one(having := having & usable, paths):
            raise RefusedError(
                f"{path} has files on {_listed(having)}, and each machine has its own:"
                f" {_CHOOSE.format(min(having))}. If all have the same files, say so with `howbectl annotate"
                f" storageclass {storage.LOCAL_PATH_CLASS} {host_folders.SHARED}=PATH,...`"
            )
        return having

    def _find_read_only(self, path: str, users: Sequence[Service]) -> set[str]:
        """Files that the stack only reads may be on each machine, as configuration often is."""
        nodes, paths = self._nodes, {it for each in users for it in each.paths_in(path)}
        allowed = self._candidates(users)[0]
        having, unknown = nodes.having(FILLED, paths) & allowed, nodes.having(UNKNOWN, paths) & allowed
        if not unknown and nodes.are_one(having, paths) and (having != allowed or len(allowed) == 1):
            return having
        if len(allowed) > 1 and (unknown or set() < having < allowed):
            fact = (
                nodes.problem(min(unknown), paths) if unknown else f"only {_listed(having)} have files there"
            )
            self._ties.warnings.append(
                f"{path} may be empty where service {users[0].name} starts ({fact}): {_CHOOSE.format('NAME')}"
            )
        return set()

    # -- folders that must meet

    def _bring_together(self, folders: Sequence[_Folder]) -> None:
        groups: list[tuple[set[str], list[Service]]] = []
        for service in self._services:
            keys = {*service.claims, *(each.path for each in folders if service in each.joined)}
            linked = [group for group in groups if group[0] & keys]
            groups = [group for group in groups if group not in linked]
            services = [service, *(each for _, others in linked for each in others)]
            groups.append((keys.union(*(others for others, _ in linked)), services))
        for keys, services in groups:
            if own := [each for each in folders if each.path in keys]:
                pinned = {
                    each.apart[it.name] for each in folders for it in services if each.apart.get(it.name)
                }
                node = self._common_node(own, services, pinned)
                self._ties.nodes |= {name: node for it in services for name in it.claims if node}
                # The first pod that is scheduled must not make a volume where the others cannot follow.
                own[0].placed_with = sorted(each.name for each in services if each not in own[0].joined)
                for each in own:
                    each.node = node

    def _common_node(self, folders: Sequence[_Folder], services: Sequence[Service], pinned: set[str]) -> str:
        """Empty if any node will do, so that the scheduler chooses by the room that they have."""
        nodes = self._nodes
        limits = [each.options for each in folders if each.options] + [{node} for node in pinned]
        if not limits:
            return ""
        if not (options := set.intersection(*limits)):
            places = ", and ".join(f"{it.path} on {_listed(it.options)}" for it in folders if it.options)
            names = ", ".join(sorted(each.name for each in services))
            raise RefusedError(
                f"the data of {names} must be on one machine, but is on several: {places}"
                + "".join(f", and more on {node}" for node in sorted(pinned))
                + f". Bring the files together, and {_CHOOSE.format('NAME')}"
            )
        own = (nodes.allowed(each) & nodes.reachable([each]) for each in services if each.paths)
        # The scheduler chooses only once for a claim.
        is_open = not any(each.claim and host_folders.node_of(each.claim) for each in folders)
        return (
            "" if is_open and len(options) > 1 and all(it == options for it in own) else nodes.best(options)
        )

    # -- claims

    def _write(self, folder: _Folder) -> None:
        current, path, name = folder.claim, folder.path, host_folders.claim_name(folder.path)
        claim = copy.deepcopy(current) if current else self._new_claim(folder)
        annotations = claim.metadata.annotations
        for key, value in {
            storage.SELECTED_NODE: folder.node,
            host_folders.APART: ",".join(
                f"{service}={node}" for service, node in sorted(folder.apart.items())
            ),
            host_folders.PLACED_WITH: ",".join(folder.placed_with),
        }.items():
            if value:
                annotations[key] = value
            else:
                annotations.pop(key, "")
        action = Action.CREATE if current is None else Action.UNCHANGED if claim == current else Action.UPDATE
        self._ties.steps.append(Step(action, claim, before=current))
        self._ties.steps += [Step(Action.PRUNE, it, before=it) for it in folder.earlier if it is not current]
        if current is None or host_folders.node_of(current) != folder.node:
            paths = [it for each in folder.joined for it in each.paths_in(path)]
            is_new = folder.node in self._nodes.names and all(
                each.state == MISSING for each in self._nodes.seen(folder.node, paths)
            )
            verb = "gets" if is_new else "has"
            where = f"node {folder.node}, which {verb}" if folder.node else "the node that gets"
            self._ties.add_note(path, f"{path}: its services stay on {where} this folder (volume {name})")
        if current is None and backups.INCLUDE not in annotations:
            command = f"howbectl annotate -n {self._stack.namespace} pvc/{name} {backups.INCLUDE}=true"
            self._ties.add_note(path, f"{path}: backups leave it out, unless you run `{command}`")
        self._warn_of_other_folders(folder)

    def _new_claim(self, folder: _Folder) -> PersistentVolumeClaim:
        metadata = ObjectMeta(name=host_folders.claim_name(folder.path), namespace=self._stack.namespace)
        metadata.labels[STACK_LABEL] = self._stack.name
        metadata.annotations[host_folders.FOLDER] = folder.path
        wishes = list(filter(None, (it.metadata.annotations.get(backups.INCLUDE) for it in folder.earlier)))
        # Backups that have run without a folder must not grow by its size unasked.
        writers = [each for each in folder.joined if each.writes(folder.path)]
        if wishes or (writers and not any(each.had(folder.path) for each in writers)):
            metadata.annotations[backups.INCLUDE] = max(wishes, default="true")
        claim = new_claim(metadata)
        claim.spec.storage_class_name = storage.LOCAL_PATH_CLASS
        return claim

    def _warn_of_other_folders(self, folder: _Folder) -> None:
        path, warnings = folder.path, self._ties.warnings
        for service in (each for each in self._services if each.name in folder.apart):
            node = folder.apart[service.name]
            if not node and (home := self._home_so_far(service, folder)):
                warnings.append(
                    f"service {service.name} now has several pods, which may start on any machine, and there"
                    f" lack the files that node {home} has in {path}"
                )
            elif not node and folder.joined and not service.writes(path):
                warnings.append(
                    f"service {service.name} has several pods, and each sees the {path} of its own machine"
                )
            elif node and not (service.writes(path) and self._is_placed_apart(service, folder)):
                warnings.append(
                    f"service {service.name} stays on node {node}, and sees another {path} than service"
                    f" {folder.joined[0].name} on {folder.node}: to bring them together,"
                    f" {_CHOOSE.format(folder.node)}"
                )
        written = {it for each in folder.joined for it in each.paths_in(path) if each.paths[it]}
        filled = self._nodes.having(FILLED, written)
        others = filled - {folder.node, *folder.apart.values()}
        if others and folder.node in self._nodes.names and any(each.had(path) for each in folder.joined):
            is_empty = folder.node not in filled | self._nodes.having(UNKNOWN, written)
            if (is_empty or not folder.earlier) and not self._nodes.are_one({*others, folder.node}, written):
                warnings.append(
                    f"{path} has files on {_listed(others)}, which its services on {folder.node} do not see"
                )

    def _home_so_far(self, service: Service, folder: _Folder) -> str:
        """The node to which the folder has tied the service before this deploy; "" if it has not."""
        if folder.claim is None or not service.had(folder.path):
            return ""
        return host_folders.services_apart(folder.claim).get(service.name, host_folders.node_of(folder.claim))

    def _is_placed_apart(self, service: Service, folder: _Folder) -> bool:
        """As the members of a database cluster are, each with the same path on a machine of its own."""
        return self._nodes.allowed(service).isdisjoint(self._nodes.allowed(folder.joined[0]))


def _listed(nodes: Iterable[str]) -> str:
    *others, last = sorted(nodes)
    return f"{', '.join(others)} and {last}" if others else last
