"""Thaws containers in place of a howbelet that has died or hangs. It imports nothing of h9s, since one starts
with each freeze.

Its argument is JSON: the seconds after which it acts (or null), the notes of the paused containers, and the
command that thaws them. Its input is a socket: it sends a byte when it is ready, and the answer starts its
timer. It also acts when that socket closes. It ends as soon as the notes are gone.
"""

from __future__ import annotations

import json
import os
import select
import signal
import subprocess
import sys
import time

#: The timer thaws this many times, because a request to pause may still be on its way.
_SUCCESSES = 10
#: It tries this many times in all, because the engine may be unavailable for a while.
_ATTEMPTS = 600
_ROUND_SECONDS = 1.0


def main(seconds: float | None, notes: list[str], command: list[str]) -> None:
    """Wait, and thaw if the howbelet has not."""
    # `systemctl kill` signals all processes of the service.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    try:
        os.write(sys.stdin.fileno(), b"\n")
        os.read(sys.stdin.fileno(), 1)
    except ConnectionError:
        # The howbelet has given up before it froze anything.
        return
    select.select([sys.stdin], [], [], seconds)
    successes = 0
    for _ in range(_ATTEMPTS):
        if successes == _SUCCESSES or not any(map(os.path.exists, notes)):
            return
        if subprocess.call(command) == 0:
            successes += 1
        time.sleep(_ROUND_SECONDS)


if __name__ == "__main__":
    main(*json.loads(sys.argv[1]))
