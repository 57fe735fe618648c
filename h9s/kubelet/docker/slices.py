"""Lets the systemd slices of pods outlast the beginning of a shutdown.

By default, systemd stops a slice as soon as the machine shuts down, and with it all containers inside, before
the howbelet can run their hooks. Docker's own containers are spared, because they are in `system.slice`. A
drop-in file turns this default off for a slice. The drop-ins are in /run, since the slices do not survive a
reboot either.
"""

from __future__ import annotations

from pathlib import Path

from h9s.kubelet.kernel.cgroups import ONE_POD, PODS

RUNTIME_UNITS = Path("/run/systemd/system")
_FILE = "h9s-shutdown.conf"
_TEXT = "# h9s-shutdown.service ends these pods in order.\n[Unit]\nDefaultDependencies=no\n"


def exempt(name: str, units: Path) -> None:
    """Write the slice's drop-in. If systemd has loaded the slice, it needs a reload. Raises OSError."""
    folder = units / f"{name}.d"
    folder.mkdir(exist_ok=True)
    (folder / _FILE).write_text(_TEXT, encoding="ascii")


def remove_drop_ins(units: Path = RUNTIME_UNITS) -> None:
    """Remove all that `exempt` has written. Raises OSError."""
    for name in (PODS, ONE_POD):
        for file in units.glob(f"{name}*.slice.d/{_FILE}"):
            file.unlink()
            if not any(file.parent.iterdir()):
                file.parent.rmdir()
