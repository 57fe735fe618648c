"""Finds the programs that have asked systemd not to shut this machine down, as APT does while it installs.

Before systemd 257, `systemctl reboot` ignores them if root runs it. Its option `--check-inhibitors` is no
help, because it also refuses while any user is logged in.
"""

from __future__ import annotations

import json

from h9s.diagnosis.verdict import listed, one_line
from h9s.machine import systemd
from h9s.programs.runner import run_to_end

_LOGIND = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")


def shutdown_inhibitors() -> str:
    """Return who blocks a shutdown and why, for a message, or "" if nobody does. The call blocks. Raises
    H9sError."""
    # logind holds the blocks, so there are none without it. A minimal system may not run it.
    if systemd.systemctl("show", "--property=ActiveState", "--value", "systemd-logind.service") != "active\n":
        return ""
    return describe(run_to_end(["busctl", "--json=short", "call", *_LOGIND, "ListInhibitors"]))


def describe(answer: str) -> str:
    """Return what `shutdown_inhibitors` does, given logind's answer as busctl prints it."""
    (inhibitors,) = json.loads(answer)["data"]
    found = set()
    for actions, who, why, mode, _user, _process in inhibitors:
        # systemd itself waits for the mode `delay`, and `block-weak` is not meant to hold for root.
        if mode == "block" and "shutdown" in actions.split(":"):
            found.add(f"{who} ({why})")
    return one_line(listed(sorted(found))) if found else ""
