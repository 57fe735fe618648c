"""The file of a socket that outlives the process which listens on it. Functions block, and raise OSError.

A container mounts the file itself, and a socket's file is dead once its listener has ended. So the
container's mount is a slave of the machine's, and the next howbelet mounts a new socket over the first one.
The kernel repeats that mount in the running container.
"""

from __future__ import annotations

import os
import socket
from pathlib import Path

from h9s.kubelet.kernel import linux_mounts

#: The file that the container mounts.
NAME = "docker.sock"


def create(folder: Path) -> socket.socket:
    """Listen for a container that is about to be created."""
    folder.mkdir(exist_ok=True, mode=0o700)
    linux_mounts.share(folder)
    _uncover(folder)
    return _listen(folder, NAME)


def take_over(folder: Path) -> socket.socket:
    """Listen for a container that has mounted the socket of an earlier process."""
    _uncover(folder)
    listener = _listen(folder, "successor.sock")
    try:
        linux_mounts.bind(str(folder / "successor.sock"), folder / NAME)
    except OSError:
        listener.close()
        raise
    return listener


def _uncover(folder: Path) -> None:
    """Unmount the sockets that earlier processes have mounted over the first one."""
    while linux_mounts.mounts_below(folder / NAME):
        linux_mounts.unmount(folder / NAME)


def _listen(folder: Path, name: str) -> socket.socket:
    (folder / name).unlink(missing_ok=True)
    descriptor = os.open(folder, os.O_PATH)
    try:
        with socket.socket(socket.AF_UNIX) as listener:
            # The path goes through the descriptor, because the address of a socket has at most 107 bytes.
            listener.bind(f"/proc/self/fd/{descriptor}/{name}")
            listener.listen()
            (folder / name).chmod(0o666)
            return listener.dup()
    finally:
        os.close(descriptor)
