"""The settings of a laboratory, kept in its directory."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import yaml

from cluster.lab.bare.system import SUITE
from cluster.lab.layout import LabLayout
from cluster.lab.topology import Topology
from h9s.errors import UsageError
from h9s.files.durable import ORDINARY, replacing
from h9s.programs.processes import ProcessRecord

GUEST_MEMORY_MIB = 1536


@dataclass(frozen=True)
class LabSettings:
    """One laboratory. `owner` is the process that created it, or None if a person did; `bare`: nothing is
    installed on its hosts; `qemu`: its guests have Debian's kernel. `Topology` describes the rest."""

    cluster_id: str
    near: int
    far: int
    owner: ProcessRecord | None = None
    bare: bool = False
    nat: bool = False
    guests: int = 0
    guest_memory_mib: int = GUEST_MEMORY_MIB
    qemu: bool = False
    #: The Debian of its bare hosts.
    suite: str = SUITE
    #: Its guests can mount SMB shares.
    smb: bool = False
    #: The hosts that have another Debian than `suite`.
    suites: dict[str, str] = field(default_factory=dict)

    def suite_of(self, name: str) -> str:
        """Return the Debian of a bare host or a guest."""
        return self.suites.get(name, self.suite)

    def topology(self, number: int) -> Topology:
        """Return its hosts."""
        return Topology(
            number, near=self.near, far=self.far, bare=self.bare, nat=self.nat, guests=self.guests
        )

    @property
    def is_owner_alive(self) -> bool:
        """Whether the owner still runs. A person's laboratory stays until it is removed."""
        return self.owner is None or self.owner.is_alive()


def save_lab_settings(settings: LabSettings, path: Path) -> None:
    """Write the settings atomically."""
    with replacing(path, sync="nothing", mode=ORDINARY) as file:
        file.write(yaml.safe_dump(asdict(settings), sort_keys=False).encode())


def load_lab_settings(layout: LabLayout) -> LabSettings | None:
    """Load the settings of a laboratory; None if there is none. Raises UsageError."""
    try:
        document: dict[str, Any] = yaml.safe_load(layout.settings_file.read_text())
        owner = document.pop("owner")
        return LabSettings(**document, owner=ProcessRecord(**owner) if owner else None)
    except FileNotFoundError:
        return None
    except (yaml.YAMLError, TypeError, KeyError) as error:
        raise UsageError(f"{layout.settings_file} is damaged: {error}") from error
