"""Applies rules 2 to 8 in their order, and collects the claims, notes and warnings that follow. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import host_folders
from h9s.stacks.host_folders.claims import claim_notes, claim_steps
from h9s.stacks.host_folders.decisions import Decision, decide
from h9s.stacks.host_folders.folders import find_folders, find_free_folders
from h9s.stacks.host_folders.groups import settle_groups
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.search import Search
from h9s.stacks.host_folders.services import Service
from h9s.stacks.host_folders.ties import Ties
from h9s.stacks.host_folders.unseen_files import unseen_files_warnings
from h9s.stacks.members import Stack


def plan_ties(
    stack: Stack,
    services: Sequence[Service],
    claims: Sequence[PersistentVolumeClaim],
    nodes: Nodes,
    *,
    may_lose: bool,
) -> Ties:
    """Return the ties of all folders of a stack. Raises RefusedError.

    `claims` are those of its folders that are neither adopted nor shared. With `may_lose`, a writer may be
    sent to a node that lacks its files.
    """
    ties = Ties()
    search = Search(nodes, may_lose=may_lose, warn=ties.warnings.append)

    # Each folder is decided by itself first, and then those that are connected agree on a node.
    decisions = []
    for folder in find_folders(services, claims):
        decision = decide(folder, nodes, search)
        if decision is not None:
            decisions.append(decision)
    ties.nodes = settle_groups(services, decisions, nodes)

    # A folder that only free services still mount keeps its claim and its node. The claim must name these
    # services, or it would go on tying them.
    tied_folders = [decision.folder for decision in decisions]
    for folder in find_free_folders(services, claims, tied_folders):
        node = host_folders.node_of(folder.claims[0])
        decisions.append(Decision(folder, node=node))

    for decision in decisions:
        ties.steps += claim_steps(stack, decision)
        for note in claim_notes(stack, decision, nodes):
            ties.add_note(decision.folder.path, note)
        ties.warnings += unseen_files_warnings(decision, nodes)
    return ties
