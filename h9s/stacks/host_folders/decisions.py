"""Rules 4 to 7: decides on which nodes one folder may be, and which services go with it. Pure.

The folder's *leaders* decide where it is. They are its writers. A folder without writers is led by its
readers once it has a claim, so that a tie does not come and go with the answers of the nodes.

1. If a leader has a home, the folder stays there. Among several homes, one that a claim names comes first.
2. If no leader has a home, the files are looked for.
3. If there is no leader, the folder is tied only where a reader could miss its files.

Then each service joins the folder, or stays apart from it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from h9s.api.volumes import host_folders
from h9s.stacks.host_folders.folders import Folder
from h9s.stacks.host_folders.homes import find_homes, leaves_its_files
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.search import Search
from h9s.stacks.host_folders.services import Service


@dataclass
class Decision:
    """Where a folder will be, and where its services go. `groups.py` sets `node` and `placed_with`."""

    folder: Folder
    #: The nodes on which the folder may be. It is empty if the placement allows none.
    possible_nodes: set[str] = field(default_factory=set)
    #: The services that go to the folder's node.
    joined: list[Service] = field(default_factory=list)
    #: The node of each service that has this path on another machine, by the name of the service.
    apart: dict[str, str] = field(default_factory=dict)
    #: The node of the folder, or "" if the scheduler chooses it.
    node: str = ""
    #: The names of further services whose new volumes must be made on the folder's node.
    placed_with: list[str] = field(default_factory=list)


def decide(folder: Folder, nodes: Nodes, search: Search) -> Decision | None:
    """Return where the folder may be, or None if it ties no service. Raises RefusedError."""
    homes = find_homes(folder, nodes)
    leaders = _leaders(folder)
    if home := _home_of_leaders(folder, leaders, homes):
        possible_nodes = {home}
    elif leaders:
        is_moving = any(leaves_its_files(service, folder, homes) for service in leaders)
        possible_nodes = search.for_tie(folder, folder.services, is_moving=is_moving)
        homes = _without_followers(folder, homes)
    else:
        possible_nodes = search.for_optional_tie(folder)
        if not possible_nodes:
            return None
    decision = _place_services(folder, possible_nodes, homes, nodes, search)
    return decision if decision.joined else None


def _leaders(folder: Folder) -> list[Service]:
    if folder.writers:
        return folder.writers
    if folder.claims:
        return folder.services
    return []


def _home_of_leaders(folder: Folder, leaders: Sequence[Service], homes: Mapping[str, str]) -> str:
    """Return the home at which the folder stays, or "" if no leader has one."""
    leaders_homes = [homes[service.name] for service in leaders if service.name in homes]
    if not leaders_homes:
        return ""
    for claim in folder.claims:
        if host_folders.node_of(claim) in leaders_homes:
            return host_folders.node_of(claim)
    return leaders_homes[0]


def _without_followers(folder: Folder, homes: Mapping[str, str]) -> dict[str, str]:
    """Return the homes that remain when the leaders take the folder to another node.

    A reader that was tied together with the writers has read their files, so it follows them.
    """
    if not folder.claims:
        return dict(homes)
    were_apart: set[str] = set()
    for claim in folder.claims:
        were_apart.update(host_folders.services_apart(claim))
    return {name: home for name, home in homes.items() if name in were_apart}


def _place_services(
    folder: Folder, possible_nodes: set[str], homes: Mapping[str, str], nodes: Nodes, search: Search
) -> Decision:
    """Let each service join the folder on one of the possible nodes, or find it a node of its own."""
    decision = Decision(folder, possible_nodes)
    for service in folder.services:
        home = homes.get(service.name)
        if home in possible_nodes:
            decision.joined.append(service)
            # The service stays at its home, so the folder has to be there.
            decision.possible_nodes = {home}
        elif home:
            decision.apart[service.name] = home
        elif _may_run_on_all(service, possible_nodes, nodes):
            decision.joined.append(service)
        else:
            is_moving = leaves_its_files(service, folder, homes)
            own_nodes = search.for_tie(folder, [service], is_moving=is_moving)
            decision.apart[service.name] = nodes.best(own_nodes)
    return decision


def _may_run_on_all(service: Service, possible_nodes: set[str], nodes: Nodes) -> bool:
    allowed = nodes.allowed(service)
    # A service whose placement allows no node has no other place to go, so it waits with the folder.
    return possible_nodes <= allowed or not allowed
