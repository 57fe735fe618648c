"""Warns where a service will not see files that the user may expect it to see. Pure.

- A service that was tied and now has several pods leaves its files behind. It is told so once.
- A free service that reads a tied folder sees another folder on each machine.
- A service that stays apart sees another folder than those that have joined. That is taken as intended for a
  writer whose placement keeps it away from them, as in a database cluster with a member on each machine.
- Other nodes have files in a folder that its services had before. That is said when the folder gets its first
  claim, and as long as it has no files on its own node.
"""

from __future__ import annotations

from h9s.api.volumes.host_folders import FILLED, UNKNOWN
from h9s.stacks.host_folders.decisions import Decision
from h9s.stacks.host_folders.homes import recorded_node
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.services import Service
from h9s.stacks.host_folders.wording import choose_the_machine, listed


def unseen_files_warnings(decision: Decision, nodes: Nodes) -> list[str]:
    """Return the warnings about a folder whose node is settled. Those about single services come first."""
    folder = decision.folder
    warnings = []
    for service in sorted(folder.services + folder.free_services, key=lambda service: service.name):
        if service in folder.free_services:
            warnings.append(_free_service_warning(service, decision))
        elif service.name in decision.apart:
            warnings.append(_apart_service_warning(service, decision, nodes))
    warnings.append(_other_nodes_warning(decision, nodes))
    return [warning for warning in warnings if warning]


def _free_service_warning(service: Service, decision: Decision) -> str:
    path = decision.folder.path
    claim = decision.folder.own_claim
    if claim is not None and service.had(path) and (home := recorded_node(service, claim)):
        return (
            f"service {service.name} now has several pods, which may start on any machine, and there lack the"
            f" files that node {home} has in {path}"
        )
    if decision.joined and not service.writes(path):
        return f"service {service.name} has several pods, and each sees the {path} of its own machine"
    return ""


def _apart_service_warning(service: Service, decision: Decision, nodes: Nodes) -> str:
    path = decision.folder.path
    joined = decision.joined[0]
    if service.writes(path) and nodes.allowed(service).isdisjoint(nodes.allowed(joined)):
        return ""
    problem = (
        f"service {service.name} stays on node {decision.apart[service.name]}, and sees another {path} than"
        f" service {joined.name}"
    )
    if not decision.node:
        # The scheduler has yet to choose the folder's node.
        return f"{problem}: to bring them together, {choose_the_machine()}"
    return f"{problem} on {decision.node}: to bring them together, {choose_the_machine(decision.node)}"


def _other_nodes_warning(decision: Decision, nodes: Nodes) -> str:
    folder, node = decision.folder, decision.node
    if node not in nodes.names or not any(service.had(folder.path) for service in decision.joined):
        return ""
    written = folder.paths_written_by(decision.joined)
    filled = nodes.having(FILLED, written)
    other_nodes = filled - {node, *decision.apart.values()}
    if not other_nodes or nodes.see_same_folders({node, *other_nodes}, written):
        return ""
    may_have_files = node in filled or node in nodes.having(UNKNOWN, written)
    if folder.claims and may_have_files:
        return ""
    return f"{folder.path} has files on {listed(other_nodes)}, which its services on {node} do not see"
