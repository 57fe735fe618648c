"""A server's files for Kubernetes' clients: the gateway's certificate, and the administrator's kubeconfigs.

Every start creates what is missing, so a server gets them however it came to be: founded, joined, restored,
taken over or upgraded.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from h9s._pb import network_pb2
from h9s.client.access.kubeconfig import CONTEXT
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.machine_parts.certificates import write_gateway_client
from h9s.machine_parts.inventory import MachineSpec
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings


@dataclass(frozen=True)
class GatewayFiles:
    """The gateway's certificate and the administrator's kubeconfigs on one server. All methods block."""

    settings: MachineSettings
    layout: Layout

    def write_certificate(
        self, address: str, network: network_pb2.ClusterNetwork | None = None, *, clock: Clock
    ) -> None:
        """Create or update the gateway's certificate, as `write_gateway_client` does. `address` is this
        machine's."""
        machine = MachineSpec.alone(self.settings, self.layout, address, is_server=True)
        write_gateway_client(machine, network, clock=clock)

    def refresh_kubeconfigs(self, admin: ClientConfig) -> None:
        """Write the machine's own kubeconfig, and update the user's. Raises UsageError."""
        context, address = UserContext(self.layout.etc), self.settings.ports.local_api_address
        context.write_own(self.layout.kubeconfig, admin, address, name=CONTEXT)
        context.refresh(admin, address)

    def add_context(self, is_wanted: bool | None, *, is_new: bool, taken_over: Path | None = None) -> str:
        """Add the context to the user's kubeconfig, once. Return a sentence about that, or "".

        `is_wanted` is the choice on the command line; None keeps the earlier choice, which at first is yes.
        `is_new` says that the server has just been set up, perhaps from the cluster in `taken_over`. The new
        context replaces another as the current one only if `is_new` or `is_wanted` is true.
        """
        context = UserContext(self.layout.etc)
        if is_wanted is None and not is_new and context.record_file.exists():
            return ""
        instead = f"kubectl works with KUBECONFIG={self.layout.kubeconfig}"
        try:
            if not context.choose(is_wanted):
                return instead
            return "kubectl's " + context.add(
                ClientConfig.load(self.layout.admin_config),
                self.settings.ports.local_api_address,
                name=CONTEXT,
                switch=is_new or bool(is_wanted),
                replaces=taken_over,
            )
        except UsageError as error:
            return f"no context was added: {error.message}. {instead}"
