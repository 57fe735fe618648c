"""What `--adopt` takes over, and how it becomes this machine."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Protocol

from h9s._pb import machine_pb2
from h9s.api.manifests import json_mapping
from h9s.client.machines.join_tokens import JoinTokens
from h9s.clock import Clock
from h9s.files.yaml_files import read_yaml
from h9s.machine.identity import SERVER, MachineIdentity, Role
from h9s.machine.takeover.local_cluster import LocalClusterTakeover
from h9s.machine.takeover.machine import MachineTakeover
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings


class Takeover(Protocol):
    """A machine or a local cluster that is taken over."""

    @property
    def replaced(self) -> Collection[int]:
        """The pids of the running processes that the takeover replaces."""

    def options(self) -> machine_pb2.MachineConfiguration:
        """Return the settings that the machine had. Raises UsageError."""

    def describe(self, settings: MachineSettings) -> Iterator[str]:
        """Yield what will change. Raises UsageError."""

    def read_tokens(self, given: JoinTokens) -> JoinTokens:
        """Return the cluster's join tokens. `given` are those that the user chose. Raises UsageError."""

    async def set_up(
        self,
        settings: MachineSettings,
        layout: Layout,
        tokens: JoinTokens,
        *,
        clock: Clock,
        rng: random.Random,
    ) -> MachineIdentity:
        """Write the machine's files, and its identity last. Raises H9sError."""


def find_takeover(path: Path, *, role: Role) -> Takeover:
    """Return the takeover of the server, worker or local cluster at `path`. Raises UsageError if it cannot be
    taken over."""
    if role != SERVER:
        return MachineTakeover.of_worker(path)
    return LocalClusterTakeover.of(path) if path.is_dir() else MachineTakeover.of_server(path)


def add_options(
    options: machine_pb2.MachineConfiguration, found: machine_pb2.MachineConfiguration, *, file: Path
) -> None:
    """Add `found`, the settings that the machine had, to `options`. A setting that the user gives in
    `options` or in the configuration `file` wins, and is cleared from `found`. Raises UsageError."""
    document = read_yaml(file, what="the configuration") if file.exists() else None
    configured = machine_pb2.MachineConfiguration()
    if isinstance(document, dict):
        # Mistakes in the file are ignored here, because `load_settings` reports them.
        json_mapping.read(configured, document)
    given = {descriptor.name for descriptor, _ in [*options.ListFields(), *configured.ListFields()]}
    for descriptor, _ in found.ListFields():
        if descriptor.name in given:
            found.ClearField(descriptor.name)  # type: ignore[arg-type]
    options.MergeFrom(found)
