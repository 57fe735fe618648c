"""The values of the annotations for ulimits, devices, tmpfs, host names and name servers. Pure.

The functions read one entry each, and raise ValueError with a text for people.
"""

from __future__ import annotations

import ipaddress
import posixpath
import re
from dataclasses import dataclass

from h9s.syntax.suggestions import suggestion

_LIMITS = (
    *("core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice"),
    *("nofile", "nproc", "rss", "rtprio", "rttime", "sigpending", "stack"),
)
_LIMIT = re.compile(r"-1|[0-9]{1,19}")
_CDI_NAME = re.compile(r"[a-zA-Z][\w.-]*/[a-zA-Z][\w.-]*=\w[\w.:-]*", re.ASCII)
_TMPFS_OPTION = re.compile(
    r"defaults|r[ow]|a?sync|dirsync|(?:no)?(?:exec|suid|dev|mand|(?:dir|rel|strict)?atime)|mode=0*[0-7]{1,4}"
    r"|[ug]id=[0-9]{1,10}|size=[0-9]{1,3}%|(?:size|nr_inodes|nr_blocks)=[0-9]{1,19}[kmgtKMGT]?|mpol=[\w=:-]+"
)


@dataclass(frozen=True)
class Ulimit:
    """A resource limit of a container's processes. -1 means no limit."""

    name: str
    soft: int
    hard: int


@dataclass(frozen=True)
class Device:
    """A device of the machine. Without `target`, `source` is a name of the Container Device Interface."""

    source: str
    target: str = ""
    permissions: str = ""


@dataclass(frozen=True)
class Tmpfs:
    """A tmpfs in a container. `options` are as for mount(8), on top of noexec, nosuid and nodev."""

    path: str
    options: str


@dataclass(frozen=True)
class Extras:
    """What the annotations ask of a container's runtime."""

    ulimits: tuple[Ulimit, ...] = ()
    devices: tuple[Device, ...] = ()
    tmpfs: tuple[Tmpfs, ...] = ()
    name_servers: tuple[str, ...] = ()


def ulimit(text: str) -> Ulimit:
    """Parse `nofile=1024:2048`, or `nofile=1024` for both limits."""
    name, _, values = text.partition("=")
    if name not in _LIMITS:
        raise ValueError(f"there is no limit {name!r}{suggestion(name, _LIMITS)}")
    numbers = values.split(":", 1)
    if not all(_LIMIT.fullmatch(number) and int(number) < 2**63 for number in numbers):
        raise ValueError(f"{name} takes whole numbers, or -1 for no limit, not {values!r}")
    soft = int(numbers[0])
    hard = int(numbers[-1])
    if hard != -1 and not 0 <= soft <= hard:
        raise ValueError(f"the soft limit of {name} is above its hard limit, {hard}")
    return Ulimit(name, soft, hard)


def device(text: str) -> Device:
    """Parse `SOURCE[:TARGET[:PERMISSIONS]]`, or `vendor.com/class=name`."""
    if _CDI_NAME.fullmatch(text):
        return Device(text)
    source, _, rest = text.partition(":")
    target, _, permissions = rest.partition(":")
    if not source.startswith("/") or not text.isprintable():
        raise ValueError(f"{source!r} is neither an absolute path nor a name such as vendor.com/class=name")
    if not re.fullmatch(r"[rwm]{0,3}", permissions):
        raise ValueError(f"the permissions {permissions!r} must be a combination of r, w and m")
    return Device(source, posixpath.join("/", target or source), permissions or "rwm")


def tmpfs(text: str) -> Tmpfs:
    """Parse `PATH[:OPTION,...]`."""
    path, _, options = text.partition(":")
    if not path.startswith("/") or not path.isprintable() or not posixpath.normpath(path).strip("/"):
        raise ValueError(f"{path!r} is not an absolute path below /")
    if options:
        for option in options.split(","):
            if not _TMPFS_OPTION.fullmatch(option):
                raise ValueError(f"{option!r} is not a tmpfs option such as size=64m, mode=770 or exec")
    return Tmpfs(posixpath.normpath(path), options)


def host_name(text: str) -> str:
    """Parse a name for /etc/hosts."""
    if not re.fullmatch(r"[\w.-]{1,253}", text, re.ASCII):
        raise ValueError(f"{text!r} is not a host name")
    return text


def name_server(text: str) -> str:
    """Parse the IP address of a name server.

    The pod's machine sends the queries to this server, so the address must not lead to the machine's own
    loopback.
    """
    address = ipaddress.ip_address(text)
    # An IPv6 address such as ::ffff:127.0.0.1 counts as the IPv4 address in it.
    address = getattr(address, "ipv4_mapped", None) or address
    if address.is_loopback or address.is_unspecified or address.is_multicast or "%" in text:
        raise ValueError(f"{text} does not mean the same to a pod and to its machine")
    return str(address)
