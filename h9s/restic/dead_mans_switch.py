"""A program: `dead_mans_switch.py FOLDER NICE COMMAND...` runs the command for as long as bytes arrive on its
input.

So restic never outlives the job that it works for, even if that is killed or stopped, and is always asked to
remove its lock first. It writes the command's process id to standard error.
"""

import os
import select
import signal
import subprocess
import sys
import threading
from contextlib import suppress

#: The command is interrupted when no byte has arrived for this long.
SILENCE_SECONDS = 20
#: How long it then gets to remove its lock, before it is killed.
CLEANUP_SECONDS = 5


def _yield_to_others(nice: int) -> None:
    """Lower this process's priority, and make it an early victim when memory runs out. The disk's priority
    follows the processor's. Not every kernel has the files for this."""
    os.nice(nice)
    for name, value in (("autogroup", nice), ("oom_score_adj", 500)):
        with suppress(OSError), open(f"/proc/self/{name}", "w") as file:
            file.write(str(value))


def _end_with_input(child: "subprocess.Popen[bytes]") -> None:
    while select.select([0], [], [], SILENCE_SECONDS)[0] and os.read(0, 512):
        pass
    child.send_signal(signal.SIGINT)
    threading.Event().wait(CLEANUP_SECONDS)
    # 0 is this process's own group, which includes the command and its children.
    os.killpg(0, signal.SIGKILL)


def _main(folder: str, nice: str, *command: str) -> int:
    _yield_to_others(int(nice))
    try:
        child = subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL)
    except OSError as error:
        sys.exit(str(error))
    threading.Thread(target=_end_with_input, args=(child,), daemon=True).start()
    os.write(2, b"%d\n" % child.pid)
    code = child.wait()
    # As in a shell, an end by a signal becomes 128 plus the signal's number.
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(_main(*sys.argv[1:]))
