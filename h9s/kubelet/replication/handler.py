"""DRBD's handler `fence-peer`: handler.py FOLDER VOLUME COMMAND...

Writes are frozen while it runs, so it imports next to nothing, and asks the howbelet's socket in FOLDER. If
that is gone or silent, it becomes COMMAND, which asks the apiservers itself.
"""

import _socket
import os
import sys

#: The exit code with which DRBD goes on without the peer.
GRANTED = 7
#: An exit code that DRBD does not know, so that the device stays frozen.
DENIED = 20
#: What the howbelet sends each second until it has the verdict.
WAIT = b"\0"
SOCKET = "fence.sock"
#: How long the howbelet may be silent. This can be long, because connecting fails at once if the howbelet is
#: gone, and starting COMMAND would make an overloaded howbelet even slower.
_SILENCE_SECONDS = 15.0


def ask_howbelet(folder: str, volume: str) -> int | None:
    """Return the howbelet's verdict, or None if it gives none."""
    connection = _socket.socket(_socket.AF_UNIX)
    try:
        connection.settimeout(_SILENCE_SECONDS)
        connection.connect(f"{folder}/{SOCKET}")
        connection.sendall(f"{volume}\n".encode())
        while (answer := connection.recv(1)) == WAIT:
            pass
        return answer[0] if answer else None
    except OSError:
        return None
    finally:
        connection.close()


def main(folder: str, volume: str, *command: str) -> None:
    """End the process with the verdict as its exit code."""
    if (verdict := ask_howbelet(folder, volume)) is not None:
        os._exit(verdict)
    import fcntl

    # Only one COMMAND runs at a time, because each takes some 50 MiB.
    lock = os.open(folder, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    if (verdict := ask_howbelet(folder, volume)) is not None:
        # The howbelet has come back while other handlers had the lock.
        os._exit(verdict)
    os.set_inheritable(lock, True)
    os.execv(command[0], [*command, volume])


if __name__ == "__main__":
    main(*sys.argv[1:])
