"""Remembers this machine's address, and follows when its network device gets another one.

Only an address that takes the place of the old one on the same device is taken. Any other may belong to a
VPN, a public network or a second service, so the user has to choose it with `--address`.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace

from h9s.clock import Clock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import UsageError
from h9s.files.checkpoint import Checkpoint, json_checkpoint
from h9s.machine.joining.addresses import HostAddress, find_address, host_addresses, is_usable
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.network.links import LinkError, Links
from h9s.network.local_address import is_local

logger = logging.getLogger(__name__)

#: How long a machine that has just been switched on may take to get an address.
_ADDRESS_SECONDS = 20.0
_INTERVAL_SECONDS = 0.2


@dataclass(frozen=True)
class OwnAddress:
    """The address with which h9s was started last. `device` is empty if it is not known."""

    ip: str
    device: str = ""
    #: False for a /32 address.
    has_subnet: bool = True
    #: The other addresses that the device had then.
    aliases: Sequence[str] = ()
    #: The address before the last change, and the time of that change in seconds since the epoch.
    former: str = ""
    changed_at: float = 0.0

    def successor(self, addresses: Sequence[HostAddress], *, vip: str) -> str:
        """Return the one of these addresses that has replaced this one, or "" if none or several may have.
        `vip` is the virtual address in the machine's settings, which is never chosen."""
        candidates = [
            each.ip
            for each in addresses
            # Comparing `has_subnet` keeps out the addresses of LoadBalancer Services, which have none.
            if (each.device, each.has_subnet) == (self.device, self.has_subnet)
            and each.ip not in self.aliases
            and is_usable(each.ip, vip)
        ]
        return candidates[0] if len(candidates) == 1 and all(each.ip != self.ip for each in addresses) else ""

    def find_successor(self, *, vip: str) -> str:
        """Return the `successor` among the addresses that the machine has now. This costs next to nothing
        while the address is there."""
        try:
            return "" if is_local(self.ip) else self.successor(host_addresses(), vip=vip)
        except (OSError, LinkError) as error:
            logger.warning("cannot read this machine's addresses: %s", error)
            return ""


def address_file(layout: Layout) -> Checkpoint[OwnAddress]:
    """Return where the address is remembered. Earlier versions have not written it."""
    return json_checkpoint(layout.state / "address.json", lambda fields: OwnAddress(**fields))


def settle_address(settings: MachineSettings, layout: Layout, *, clock: Clock, known: str = "") -> OwnAddress:
    """Decide on the address with which the components start, and remember it. The call blocks while there is
    none.

    `known` is the address in a server's configuration. Raises UsageError if no address can be chosen.
    """
    file = address_file(layout)
    stored = file.load()
    # If the remembered address differs from a server's configuration, the configuration counts.
    own = stored if stored is not None and known in ("", stored.ip) else OwnAddress(known)
    if settings.address:
        ip = settings.address
    elif own.ip:
        ip = _await_address(own, settings, clock)
    else:
        ip = find_address(settings)
    if not becomes_true(
        lambda: is_local(ip), timeout=_ADDRESS_SECONDS, interval=_INTERVAL_SECONDS, clock=clock
    ):
        # Do not start with an address of another machine. On a clone, the daemons would pass for the
        # original's.
        raise UsageError(f"this machine does not have its address {ip}: run `h9s doctor` for a fix")
    if own.ip and ip != own.ip:
        logger.warning("this machine's address was %s and is %s now", own.ip, ip)
        own = replace(own, former=own.ip, changed_at=clock.wall())
    own = replace(own, ip=ip)
    addresses = host_addresses()
    if found := next((each for each in addresses if each.ip == ip), None):
        aliases = [each.ip for each in addresses if each.device == found.device and each.ip != ip]
        own = replace(own, device=found.device, has_subnet=found.has_subnet, aliases=aliases)
    if own != stored:
        file.try_save(asdict(own), "this machine's address")
    return own


def _await_address(last: OwnAddress, settings: MachineSettings, clock: Clock) -> str:
    """Wait for the last address or its successor, and return it. If its device is gone, choose an address as
    a new machine does. Raises UsageError."""

    def present() -> str:
        return last.ip if is_local(last.ip) else last.find_successor(vip=settings.vip)

    becomes_true(lambda: bool(present()), timeout=_ADDRESS_SECONDS, interval=_INTERVAL_SECONDS, clock=clock)
    if ip := present():
        return ip
    with Links() as links:
        if last.device and links.link(last.device) is not None:
            raise UsageError(f"{last.device} no longer has the address {last.ip}: run `h9s doctor` for a fix")
    # The disk may be in new hardware, where devices have other names.
    return find_address(settings)
