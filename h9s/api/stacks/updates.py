"""What the programs that update a stack agree on with controllers, nodes and diagnoses. Pure.

`stacks/updating/__init__.py` describes the steps of an update.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s.api.stacks.stack_names import object_name

#: On a Node whose howbelet knows ImagePulls, SnapshotGroups and rehearsals. That of 0.4.0 does not.
NODE_SUPPORT = "h9s.io/safe-updates"

#: The steps at which an update can be refused.
CHECK, IMAGES, REHEARSAL, CHECKPOINT, RESTORE = "Check", "Images", "Rehearsal", "Checkpoint", "Restore"

#: The reasons of a Deployment's condition Progressing while its rollout has not begun: it waits, or what it
#: has waited for has failed. The condition's message says what that is.
UPDATE_HELD, UPDATE_FAILED = "UpdateHeld", "UpdateFailed"


def is_supported_by(node: Node) -> bool:
    """Return whether the node's howbelet takes part in the steps of an update."""
    return NODE_SUPPORT in node.metadata.annotations


def update_name(stack: str) -> str:
    """Return the name of a stack's StackUpdate."""
    return object_name(stack)
