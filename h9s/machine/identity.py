"""What this machine is: `machine.yaml`, written last when it has founded or joined a cluster."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

import yaml

from h9s.api import validation
from h9s.apiserver.commit.object_metadata import NODE
from h9s.errors import UsageError
from h9s.files.durable import replace_file
from h9s.files.yaml_files import read_yaml
from h9s.machine_parts.inventory import LONGEST_NAME

Role = Literal["server", "worker"]
SERVER: Final = "server"
WORKER: Final = "worker"
_FIELDS = ("role", "nodeName", "clusterId")


def require_valid_name(node_name: str) -> None:
    """Raise UsageError unless a machine can have this name."""
    problems = [problem.message for problem in validation.validate_name(NODE, node_name)]
    if not problems and len(node_name) > LONGEST_NAME:
        problems = [f"{node_name!r} has more than {LONGEST_NAME} characters"]
    if problems:
        raise UsageError(f"choose another name for this machine with --node-name: {problems[0]}")


@dataclass(frozen=True)
class MachineIdentity:
    """A machine that belongs to a cluster. `role` is SERVER or WORKER. `cluster_id` is empty for a worker
    that joined through an older apiserver."""

    role: str
    node_name: str
    cluster_id: str
    #: The id of its replica, if that is not the node's name: on servers that `--adopt` took over.
    taken_over_replica_id: str = ""

    @property
    def replica_id(self) -> str:
        """The id of a server's replica."""
        return self.taken_over_replica_id or self.node_name

    @classmethod
    def load(cls, path: Path) -> MachineIdentity | None:
        """Read the file; None if this machine belongs to no cluster yet. Raises UsageError."""
        if not path.exists():
            return None
        document = read_yaml(path, what="the machine's identity")
        found = [document.get(name) for name in _FIELDS] if isinstance(document, dict) else []
        texts = [text for text in found if isinstance(text, str)]
        if len(texts) != len(_FIELDS) or texts[0] not in (SERVER, WORKER):
            raise UsageError(f"{path} is damaged: expected {', '.join(_FIELDS)}")
        role, node_name, cluster_id = texts
        return cls(role, node_name, cluster_id, str(document.get("replicaId", "")))

    def save(self, path: Path) -> None:
        """Write the file in one step, so that it survives a power loss."""
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        document = dict(zip(_FIELDS, (self.role, self.node_name, self.cluster_id), strict=True))
        if self.taken_over_replica_id:
            document["replicaId"] = self.taken_over_replica_id
        replace_file(path, yaml.safe_dump(document, sort_keys=False).encode())
