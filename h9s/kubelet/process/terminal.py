"""Runs a command with its standard input as controlling terminal: `python -S -E -I terminal.py COMMAND...`.

A process has to acquire its terminal itself, after it has started a session and before it becomes the
command. The module imports nothing of h9s.
"""

from __future__ import annotations

import fcntl
import os
import sys
import termios


def main(command: list[str]) -> int:
    """Become the command. Return 127 if it cannot run."""
    os.setsid()
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        print(f"cannot run {command[0]!r}: {error.strerror}", file=sys.stderr)
    return 127


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
