"""Reads the files that say what this machine is."""

from __future__ import annotations

import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from h9s.apiserver.settings import Settings
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.own_address import OwnAddress, address_file
from h9s.machine.server_calls import client_configs, load_client_config
from h9s.machine.supervisor.state import SupervisorState, load_supervisor
from h9s.machine_parts.layout import APISERVER, Layout
from h9s.machine_parts.settings import MachineSettings, load_settings

T = TypeVar("T")


@dataclass(frozen=True)
class MachineFiles:
    """The content of this machine's files, with None for those that do not exist. `errors` says why others
    cannot be read."""

    layout: Layout
    settings: MachineSettings
    identity: MachineIdentity | None = None
    supervisor: SupervisorState | None = None
    apiserver: Settings | None = None
    client: ClientConfig | None = None
    errors: tuple[str, ...] = ()
    #: The address with which h9s was last started here.
    address: OwnAddress | None = None

    @property
    def is_server(self) -> bool:
        """Whether this machine has a replica of the cluster's state."""
        return self.identity is not None and self.identity.role == SERVER

    @property
    def is_worker(self) -> bool:
        """Whether this machine is meant to run pods. Only a server can turn that off, in its settings."""
        return not self.is_server or self.settings.worker

    @property
    def runs_apiserver(self) -> bool:
        """Whether the apiserver has a process."""
        components = self.supervisor.components if self.supervisor is not None else ()
        return any(one.name == APISERVER and one.pid for one in components)


def read_machine_files(layout: Layout) -> MachineFiles:
    """Read all files of this machine. A file that cannot be read becomes one of `errors`."""
    errors: list[str] = []

    def read(load: Callable[[], T]) -> T | None:
        try:
            return load()
        except H9sError as error:
            errors.append(error.message)
            return None

    settings = read(lambda: load_settings(layout.configuration))
    identity = read(lambda: MachineIdentity.load(layout.identity))
    supervisor = read(lambda: load_supervisor(layout.supervisor_state))
    has_apiserver = layout.apiserver_config.exists()
    apiserver = read(lambda: Settings.load(layout.apiserver_config)) if has_apiserver else None
    client = read(lambda: load_client_config(client_configs(layout)))
    return MachineFiles(
        layout,
        settings or MachineSettings(node_name=socket.gethostname().lower()),
        identity,
        supervisor,
        apiserver,
        client,
        tuple(errors),
        address_file(layout).load() if identity is not None else None,
    )
