"""Checks what the kernel can do, by trying it in a network namespace that ends with the check."""

from __future__ import annotations

import ctypes
import os
import platform
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from ipaddress import IPv4Address

from h9s.diagnosis.verdict import Verdict, fault
from h9s.kubelet.network.peer_routes import OVERLAY_PORT
from h9s.network.links import LinkError, Links
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.table_replacement import removal
from h9s.proxy.nftables.table import base

#: The first Linux with pidfd_open(2), with which howbelets wait for processes.
_MINIMUM_VERSION = (5, 3)
_CLONE_NEWNET = 0x40000000
#: The names and addresses of what is created in the temporary namespace.
_TABLE, _BRIDGE, _OVERLAY = "h9s-check", "h9s-check", "h9v-check"
_ADDRESS = IPv4Address("192.0.2.1")
_HARDWARE_ADDRESSES = ("02:00:00:00:00:01", "02:00:00:00:00:02")


@dataclass(frozen=True)
class KernelFacts:
    """The kernel's version, and why nftables or devices of the pod network cannot be used. A reason is empty
    if they can."""

    release: str
    nftables_error: str = ""
    devices_error: str = ""


def look_at_kernel(*, network: bool) -> KernelFacts:
    """Return the facts about the kernel. With `network`, also try nftables and devices, which needs root. The
    call blocks, and leaves nothing behind."""
    release = platform.release()
    if not network:
        return KernelFacts(release)
    # unshare(2) moves only the calling thread into the new network namespace, which ends with that thread.
    with ThreadPoolExecutor(1, thread_name_prefix="kernel") as thread:
        return KernelFacts(release, *thread.submit(_try_network).result())


def _try_network() -> tuple[str, str]:
    """Return the `nftables_error` and the `devices_error` of `KernelFacts`."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(_CLONE_NEWNET) != 0:
        reason = f"no network namespace can be created: {os.strerror(ctypes.get_errno())}"
        return reason, reason
    return _try_nftables(), _try_devices()


def _try_nftables() -> str:
    try:
        with closing(Nftables()) as nftables:
            # Create the proxy's table as it is without any Service, replacing a table of that name.
            nftables.run(removal(_TABLE) + base(_TABLE))
    except NftablesError as error:
        return error.message
    return ""


def _try_devices() -> str:
    try:
        with Links() as links:
            links.add_bridge(_BRIDGE, _HARDWARE_ADDRESSES[0])
            links.add_overlay(
                _OVERLAY,
                number=1,
                port=OVERLAY_PORT,
                local=_ADDRESS,
                hardware_address=_HARDWARE_ADDRESSES[1],
                mtu=1400,
            )
    except LinkError as error:
        return error.message
    return ""


def kernel_findings(kernel: KernelFacts, *, connects_pods: bool) -> Iterator[Verdict]:
    """Yield what the kernel lacks. `connects_pods` says that pods of all machines are to reach each other."""
    numbers = re.match(r"(\d+)\.(\d+)", kernel.release)
    if numbers and (int(numbers[1]), int(numbers[2])) < _MINIMUM_VERSION:
        needed = ".".join(map(str, _MINIMUM_VERSION))
        yield fault(
            f"the kernel is too old: Linux {kernel.release}",
            f"install Linux {needed} or later, as Debian 11 and later have, and restart the machine",
        )
    if kernel.nftables_error:
        yield fault(
            f"Services and network policies cannot work: {kernel.nftables_error}",
            "install nftables (Debian: apt install nftables, Fedora: dnf install nftables); if it is "
            "installed, load the kernel module with `modprobe nf_tables`",
        )
    if connects_pods and kernel.devices_error:
        yield fault(
            f"pods cannot be connected: {kernel.devices_error}",
            "load the kernel modules with `modprobe -a bridge veth vxlan`; if they are missing, install them "
            "(Ubuntu on a Raspberry Pi: apt install linux-modules-extra-raspi, Fedora: dnf install "
            "kernel-modules)",
        )
