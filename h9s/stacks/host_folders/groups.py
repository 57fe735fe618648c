"""Rule 8: folders and volumes that are connected by their services must be on one node. Pure.

A pod runs on one node, so all folders that its service has joined and all its local volumes must be there.
Another service with one of these must run there too, and brings its own data along. So must services that
meet one of them at 127.0.0.1. Such services and their folders are a *group*.

1. The group's node must be possible for each of its folders. If one of its services is apart from some
   folder, it must also be the node of that service. The deploy is refused if no node is left.
2. If several nodes are left, the scheduler chooses, because it knows how much room they have. That is safe
   only if it has not chosen before, and cannot choose any other node.
3. Otherwise the deploy chooses.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from h9s.api.volumes import host_folders
from h9s.errors import RefusedError
from h9s.stacks.host_folders.decisions import Decision
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.services import Service
from h9s.stacks.host_folders.wording import choose_the_machine, listed


@dataclass
class _Group:
    """Services that must run on one node, and the data that connects them."""

    services: list[Service]
    folder_paths: set[str]
    claim_names: set[str]

    @property
    def meets_at_localhost(self) -> bool:
        return any(service.is_in_localhost_group for service in self.services)

    def belongs_with(self, other: _Group) -> bool:
        shares_data = bool(self.folder_paths & other.folder_paths or self.claim_names & other.claim_names)
        return shares_data or (self.meets_at_localhost and other.meets_at_localhost)

    def absorb(self, other: _Group) -> None:
        self.services += other.services
        self.folder_paths |= other.folder_paths
        self.claim_names |= other.claim_names


def settle_groups(services: Sequence[Service], decisions: Sequence[Decision], nodes: Nodes) -> dict[str, str]:
    """Set `node` and `placed_with` in each decision. Raises RefusedError.

    Returns the node of each local claim that has to be beside a folder, by the name of the claim.
    """
    claim_nodes: dict[str, str] = {}
    for group in _find_groups(services, decisions):
        own_decisions = [each for each in decisions if each.folder.path in group.folder_paths]
        if not own_decisions:
            continue
        node = _choose_node(group, own_decisions, _nodes_apart(group, decisions), nodes)
        for decision in own_decisions:
            decision.node = node
        if node:
            claim_nodes.update(dict.fromkeys(group.claim_names, node))
        # The first pod that is scheduled must not make a volume where the others cannot follow. So one claim
        # of the group names all the services that it does not tie anyway.
        first = own_decisions[0]
        first.placed_with = sorted(service.name for service in group.services if service not in first.joined)
    return claim_nodes


def _find_groups(services: Sequence[Service], decisions: Sequence[Decision]) -> list[_Group]:
    """Return the groups. Each service starts one, which absorbs the earlier groups that it connects."""
    groups: list[_Group] = []
    for service in services:
        joined_paths = {decision.folder.path for decision in decisions if service in decision.joined}
        new_group = _Group([service], joined_paths, set(service.local_claims))
        unconnected = []
        for group in groups:
            if new_group.belongs_with(group):
                new_group.absorb(group)
            else:
                unconnected.append(group)
        groups = [*unconnected, new_group]
    return groups


def _nodes_apart(group: _Group, decisions: Sequence[Decision]) -> set[str]:
    """Return the nodes on which services of the group stay apart from some folder of the stack."""
    found = set()
    for decision in decisions:
        for service in group.services:
            if service.name in decision.apart:
                found.add(decision.apart[service.name])
    return found


def _choose_node(group: _Group, decisions: Sequence[Decision], nodes_apart: set[str], nodes: Nodes) -> str:
    """Return the node for the folders of a group, or "" if the scheduler chooses it."""
    limits = [decision.possible_nodes for decision in decisions if decision.possible_nodes]
    limits += [{node} for node in nodes_apart]
    if not limits:
        return ""
    common = set.intersection(*limits)
    if not common:
        raise _scattered_data_error(group, decisions, nodes_apart)
    if len(common) > 1 and not _was_chosen_before(decisions) and _runs_exactly_on(group, common, nodes):
        return ""
    return nodes.best(common)


def _was_chosen_before(decisions: Sequence[Decision]) -> bool:
    """Return whether a claim of these folders has a node. The scheduler chooses only once for a claim."""
    for decision in decisions:
        claim = decision.folder.own_claim
        if claim is not None and host_folders.node_of(claim):
            return True
    return False


def _runs_exactly_on(group: _Group, common: set[str], nodes: Nodes) -> bool:
    """Return whether each service with host paths can run on these nodes, and on no other."""
    for service in group.services:
        usable = nodes.allowed(service) & nodes.reachable([service])
        if service.paths and usable != common:
            return False
    return True


def _scattered_data_error(
    group: _Group, decisions: Sequence[Decision], nodes_apart: set[str]
) -> RefusedError:
    names = sorted(service.name for service in group.services)
    places = [
        f"{decision.folder.path} on {listed(decision.possible_nodes)}"
        for decision in decisions
        if decision.possible_nodes
    ]
    problem = f"the data of {', '.join(names)} must be on one machine, but is on several: "
    problem += ", and ".join(places)
    for node in sorted(nodes_apart):
        problem += f", and more on {node}"
    return RefusedError(f"{problem}. Bring the files together, and {choose_the_machine()}")
