"""The interface of a proxy's backends: nftables rules in the kernel, or forwarding in userspace."""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn, Protocol, TypeAlias

from h9s.errors import H9sError
from h9s.proxy.service_rules import Changes, ServiceKey

#: Warns a Service's owner that some clients are not forwarded, because their addresses cannot be kept.
Warn: TypeAlias = Callable[[ServiceKey, str], None]


class BackendError(H9sError):
    """Changes could not be applied. The next `apply` includes them."""


class Backend(Protocol):
    """Something that forwards connections to Services."""

    #: The backend's name in the option `--mode`.
    mode: str

    async def apply(self, changes: Changes) -> None:
        """Apply the rules, so that new connections follow them on return. The first call has all Services.

        Raises BackendError.
        """

    async def run(self) -> NoReturn:
        """Repair the applied rules whenever other programs change them, until cancelled."""

    async def close(self) -> None:
        """Release all resources. Rules in the kernel stay."""
