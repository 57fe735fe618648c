"""What the nodes have at the stack's host paths, and which services each of them can run. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from h9s._pb.host_folders_pb2 import FindFoldersResponse, HostFolder
from h9s.api.volumes.host_folders import FILLED, UNKNOWN
from h9s.stacks.host_folders.services import Service


@dataclass(frozen=True)
class Candidates:
    """The nodes on which some services can run together, and these services."""

    nodes: set[str]
    services: list[Service]


class Nodes:
    """The answers of all nodes of the cluster. Its methods take and return the names of nodes."""

    def __init__(self, found: FindFoldersResponse) -> None:
        self._answers = {answer.node_name: answer for answer in found.nodes}
        self.names = set(self._answers)

    # -- where services can run

    def allowed(self, service: Service) -> set[str]:
        """Return the nodes that the placement of the service allows."""
        return {node for node, answer in self._answers.items() if service.name in answer.allowed_services}

    def reachable(self, services: Iterable[Service]) -> set[str]:
        """Return the nodes that can mount the volumes of all these services."""
        names = {service.name for service in services}
        return {node for node, answer in self._answers.items() if names.issubset(answer.reachable_services)}

    def candidates(self, services: Sequence[Service]) -> Candidates:
        """Return the nodes that the first service allows, narrowed down by each further service.

        A service that allows none of the remaining nodes is left out, so the earlier services prevail.
        """
        remaining = self.allowed(services[0])
        together = []
        for service in services:
            common = remaining & self.allowed(service)
            if common:
                remaining = common
                together.append(service)
        return Candidates(remaining, together)

    def best(self, choices: Collection[str]) -> str:
        """Return the first of these nodes by name, and prefer one that can start a pod now."""
        ready = [node for node in choices if node in self.names and self._answers[node].takes_pods]
        return min(ready or choices)

    # -- what they have

    def seen(self, node: str, paths: Iterable[str]) -> list[HostFolder]:
        """Return what one of the cluster's nodes has at each of the paths."""
        folders = self._answers[node].folders
        return [folders.get(path, HostFolder(state=UNKNOWN)) for path in paths]

    def having(self, state: str, paths: Collection[str]) -> set[str]:
        """Return the nodes on which at least one of the paths is in this state.

        A path to which another stack is tied also counts as filled, since that stack's files belong there.
        """
        found = set()
        for node in self.names:
            for folder in self.seen(node, paths):
                if folder.state == state or (state == FILLED and folder.tied):
                    found.add(node)
        return found

    def see_same_folders(self, nodes: Collection[str], paths: Collection[str]) -> bool:
        """Return whether these are a single node, or several that see the very same folders at the paths.

        The nodes of `h9s up` do, because they run on one machine. For no nodes, the answer is False.
        """
        if len(nodes) == 1:
            return True
        views = set()
        for node in nodes:
            views.add(tuple(folder.identity for folder in self.seen(node, paths)))
        if len(views) != 1:
            return False
        # A missing folder has no identity, so nodes that lack all the paths prove nothing.
        identities = views.pop()
        return any(identities)

    def why_unknown(self, node: str, paths: Iterable[str]) -> str:
        """Return a clause that says why nothing is known of these paths on the node."""
        for folder in self.seen(node, paths):
            if folder.problem:
                return f"node {node} {folder.problem}"
        return f"node {node} is silent"
