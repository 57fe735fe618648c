"""Records the decision about a folder in its claim, and tells the user of a new or moved tie. Pure.

- A folder has one claim. Claims for parts of it are deleted.
- The claim names the node, the services that are apart or free, and those that are placed with the folder.
- A new claim inherits whether backups include it from the claims that it replaces. Otherwise backups include
  it only if it is written, and is new to all its writers. Backups that have run without a folder must not
  grow by its size unasked.
"""

from __future__ import annotations

import copy

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import new_claim
from h9s.api.volumes import host_folders, storage
from h9s.stacks.host_folders.decisions import Decision
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.members import Stack


def claim_steps(stack: Stack, decision: Decision) -> list[Step]:
    """Return the step for the folder's claim, and then those that delete the claims which it replaces."""
    current = decision.folder.own_claim
    claim = _new_claim(stack, decision) if current is None else copy.deepcopy(current)
    _set_annotation(claim, storage.SELECTED_NODE, decision.node)
    _set_annotation(claim, host_folders.APART, _services_apart(decision))
    _set_annotation(claim, host_folders.PLACED_WITH, ",".join(decision.placed_with))

    if current is None:
        action = Action.CREATE
    elif claim == current:
        action = Action.UNCHANGED
    else:
        action = Action.UPDATE
    replaced = [each for each in decision.folder.claims if each is not current]
    return [Step(action, claim, before=current), *map(deletion_step, replaced)]


def deletion_step(claim: PersistentVolumeClaim) -> Step:
    """Return the step that deletes the claim of a folder. The folder and its files stay."""
    return Step(Action.PRUNE, claim, before=claim)


def _new_claim(stack: Stack, decision: Decision) -> PersistentVolumeClaim:
    path = decision.folder.path
    metadata = ObjectMeta(name=host_folders.claim_name(path), namespace=stack.namespace)
    metadata.labels[STACK_LABEL] = stack.name
    metadata.annotations[host_folders.FOLDER] = path
    claim = new_claim(metadata)
    claim.spec.storage_class_name = storage.LOCAL_PATH_CLASS
    _set_annotation(claim, backups.INCLUDE, _backup_choice(decision))
    return claim


def _set_annotation(claim: PersistentVolumeClaim, key: str, value: str) -> None:
    """Set an annotation, or remove it if the value is empty."""
    if value:
        claim.metadata.annotations[key] = value
    else:
        claim.metadata.annotations.pop(key, "")


def _services_apart(decision: Decision) -> str:
    """Return the value of `host_folders.APART`, in which a free service has no node."""
    node_by_service = dict(decision.apart)
    for service in decision.folder.free_services:
        node_by_service[service.name] = ""
    return ",".join(f"{name}={node}" for name, node in sorted(node_by_service.items()))


def _backup_choice(decision: Decision) -> str:
    """Return the value of `backups.INCLUDE` for a new claim, or "" if the claim gets none."""
    folder = decision.folder
    inherited = [claim.metadata.annotations.get(backups.INCLUDE, "") for claim in folder.claims]
    if any(inherited):
        # "true" sorts after "false", so a part that was in the backups stays in them.
        return max(inherited)
    writers = [service for service in decision.joined if service.writes(folder.path)]
    if writers and not any(service.had(folder.path) for service in writers):
        return "true"
    return ""


def claim_notes(stack: Stack, decision: Decision, nodes: Nodes) -> list[str]:
    """Return where the folder is if its claim is new or has moved, and whether backups leave it out."""
    path = decision.folder.path
    name = host_folders.claim_name(path)
    current = decision.folder.own_claim
    notes = []
    if current is None or host_folders.node_of(current) != decision.node:
        notes.append(f"{path}: its services stay on {_place(decision, nodes)} (volume {name})")
    if current is None and not _backup_choice(decision):
        command = f"howbectl annotate -n {stack.namespace} pvc/{name} {backups.INCLUDE}=true"
        notes.append(f"{path}: backups leave it out, unless you run `{command}`")
    return notes


def _place(decision: Decision, nodes: Nodes) -> str:
    """Return the words for the folder's node, which say whether the folder exists there."""
    if not decision.node:
        return "the node that gets this folder"
    if decision.node in nodes.names:
        seen = nodes.seen(decision.node, decision.folder.paths_mounted_by(decision.joined))
        if all(each.state == host_folders.MISSING for each in seen):
            return f"node {decision.node}, which gets this folder"
    return f"node {decision.node}, which has this folder"
