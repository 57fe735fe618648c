"""Mounts an SMB share with a system call, as Docker does. So nodes need no cifs-utils, and the password is in
no file or argument list. The call may wait for the server, so only `nfs_helper` makes it."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable
from typing import NamedTuple

from h9s.errors import H9sError
from h9s.kubelet.kernel import linux_mounts

#: Options that mount(2) takes as bits: the one that sets a bit, and the one that clears it.
_FLAGS = {
    ("ro", "rw"): 1,
    ("nosuid", "suid"): 2,
    ("nodev", "dev"): 4,
    ("noexec", "exec"): 8,
    ("sync", "async"): 16,
    ("dirsync",): 128,
    ("noatime", "atime"): 1024,
    ("nodiratime", "diratime"): 2048,
    ("relatime", "norelatime"): 1 << 21,
    ("strictatime",): 1 << 24,
}
_CAUSES = {
    errno.ENODEV: "the kernel of this node has no SMB client (module cifs)",
    errno.EACCES: (
        "the server rejected the user name or the password, or this user is not allowed to open the share"
    ),
    errno.EKEYEXPIRED: "the password or the account has expired",
    errno.EKEYREVOKED: "the account is disabled or locked",
    errno.ENOENT: "the server has no such share or folder",
    errno.EINVAL: "the kernel rejected an option, and `dmesg` on this node shows which",
    errno.ELIBACC: "the kernel of this node lacks the module for `iocharset`, such as nls_utf8",
    errno.EOPNOTSUPP: "the server does not offer what `vers`, `sec` or `seal` asks for",
    errno.ECONNREFUSED: "the server refuses the connection",
    **dict.fromkeys(
        (errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.EINPROGRESS, errno.ETIMEDOUT, errno.EAGAIN),
        "the server is not responding",
    ),
}


class Request(NamedTuple):
    """The name or address to connect to, and what the kernel is told beside that and the login."""

    server: str
    flags: int
    options: list[str]


def request_for(source: str, options: Iterable[str]) -> Request:
    """Return the request for a share such as `//server/share`. Of two options that contradict each other,
    the later counts."""
    server = source.split("/")[2].strip("[]")
    flags = 0
    rest = []
    for option in options:
        if names := next((each for each in _FLAGS if option in each), None):
            if option == names[0]:
                flags |= _FLAGS[names]
            else:
                flags &= ~_FLAGS[names]
        elif option.startswith(("addr=", "ip=")):
            server = option.partition("=")[2]
        else:
            rest.append(option)
    return Request(server, flags, rest)


def mount(source: str, target: str, *options: str, login: str) -> None:
    """Mount a share. `login` has the options with the user and the password. Raises H9sError."""
    server, flags, rest = request_for(source, options)
    try:
        # The kernel resolves no names. `min` prefers IPv4, whose address family has the lower number.
        address = min(socket.getaddrinfo(server, None), key=lambda found: found[0])[4][0]
    except (OSError, UnicodeError) as error:
        raise H9sError(f"this node cannot resolve the name {server}") from error
    try:
        linux_mounts.mount_cifs(source, target, flags, ",".join((f"ip={address}", *rest, login)))
    except OSError as error:
        raise H9sError(_CAUSES.get(error.errno or 0, str(error.strerror))) from error
