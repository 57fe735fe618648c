"""The systemd units of a machine.

`h9s.service` runs the supervisor. systemd signals it alone (KillMode=process), so that pods that are plain
processes survive a restart. `h9s-shutdown.service` does nothing until the machine shuts down: then it is
stopped first, and ends the pods in order.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from h9s.errors import UsageError
from h9s.files.durable import ORDINARY, replacing
from h9s.machine_parts.layout import Layout
from h9s.programs.hangs.signals import STACKS_SIGNAL
from h9s.programs.runner import run_to_end

UNIT_DIRECTORY = Path("/etc/systemd/system")
SERVICE = "h9s.service"
SHUTDOWN_SERVICE = "h9s-shutdown.service"

#: The `After=` lines of the shutdown service. systemd stops units in reverse order, so these units still run
#: while the shutdown service ends the pods. The lines are two constants, because the units of earlier
#: versions have only the first, and `update` adds the second.
_FIRST_ORDER = "After=h9s.service docker.service drbd.service network-online.target\n"
#: The pods' preStop hooks need containerd, D-Bus and NFS mounts. From version 9.26, drbd-utils takes all
#: devices down itself.
_FURTHER_ORDER = (
    "After=containerd.service dbus.service remote-fs.target\n"
    "After=drbd-graceful-shutdown.service drbd-graceful-down.service drbd-graceful-disconnect.service\n"
)

#: A line of `_SERVICE`. In the unit of an earlier version, `update` inserts `_WEIGHTS` after it.
_LAST_SETTING = "TasksMax=infinity\n"
#: A Docker Engine that starts many containers must not hold up heartbeats and Raft. So h9s gets five times
#: the default weight of 100.
_WEIGHTS = "CPUWeight=500\nIOWeight=500\n"

#: A line of `_SERVICE`. In the unit of an earlier version, `update` inserts `_WATCHDOG` after it.
_KILL_MODE = "KillMode=process\n"
#: A hung supervisor writes its stacks, and is killed two seconds later. `WatchdogSec` is left out on purpose:
#: see `h9s.machine.supervisor.watchdog`.
_WATCHDOG = f"NotifyAccess=main\nWatchdogSignal={STACKS_SIGNAL.name}\nTimeoutAbortSec=2\n"

_SERVICE = """\
[Unit]
Description=h9s, a container orchestrator
Wants=network-online.target
After=network-online.target docker.service drbd.service
# By default, systemd gives up after five starts within 10 s.
StartLimitIntervalSec=0

[Service]
Type=exec
EnvironmentFile=-{environment}
ExecStart={program} {command}
# A problem in config.yaml fails the reload, and what runs stays.
ExecReload={program} check-files --feature-level 0
ExecReload=/bin/kill -HUP $MAINPID
Restart=always
RestartSec=1
KillMode=process
{watchdog}TimeoutStopSec=60
Delegate=yes
LimitNOFILE=1048576
TasksMax=infinity
{weights}
[Install]
WantedBy=multi-user.target
"""

_SHUTDOWN_SERVICE = """\
[Unit]
Description=End the pods of h9s before this machine shuts down
{order}
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop={program} stop-pods
TimeoutStopSec=90

[Install]
WantedBy=multi-user.target
"""


def units(*, program: Path, command: str) -> dict[str, str]:
    """Return the units by name. `command` is what the supervisor is started with, as in `h9s server`."""
    return {
        SERVICE: _SERVICE.format(
            program=program,
            command=command,
            environment=Layout().environment,
            weights=_WEIGHTS,
            watchdog=_WATCHDOG,
        ),
        SHUTDOWN_SERVICE: _SHUTDOWN_SERVICE.format(program=program, order=_FIRST_ORDER + _FURTHER_ORDER),
    }


def install(*, program: Path, command: str, directory: Path = UNIT_DIRECTORY) -> None:
    """Write, enable and start the units. Raises UsageError if there is no systemd or it refuses."""
    if shutil.which("systemctl") is None:
        raise UsageError(
            f"this machine has no systemd: configure its service manager to run `{program} {command}` instead"
        )
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in units(program=program, command=command).items():
        (directory / name).write_text(text, encoding="utf-8")
    systemctl("daemon-reload")
    systemctl("enable", SERVICE, SHUTDOWN_SERVICE)
    systemctl("start", SERVICE, SHUTDOWN_SERVICE)


def update(directory: Path = UNIT_DIRECTORY) -> None:
    """Add what the units of an earlier version lack, since an upgrade does not write them again. Restarts
    nothing. Raises OSError, UsageError."""
    # Each row has a unit, a line of it, and the lines to insert after that line.
    for name, old, new in (
        (SHUTDOWN_SERVICE, _FIRST_ORDER, _FURTHER_ORDER),
        (SERVICE, _LAST_SETTING, _WEIGHTS),
        (SERVICE, _KILL_MODE, _WATCHDOG),
    ):
        path = directory / name
        text = path.read_text(encoding="utf-8") if path.exists() else ""
        if old in text and new not in text:
            with replacing(path, sync="all", mode=ORDINARY) as file:
                file.write(text.replace(old, old + new).encode())
            systemctl("daemon-reload")


def is_installed(directory: Path = UNIT_DIRECTORY) -> bool:
    """Return whether the service's unit exists."""
    return (directory / SERVICE).exists()


def service_state() -> str:
    """Return the state of the service: active, failed, or another one of systemd's; "" if there is no
    unit."""
    if not is_installed():
        return ""
    return systemctl("show", "--property=ActiveState", "--value", SERVICE).strip()


def systemctl(*words: str) -> str:
    """Run systemctl and return its output. Raises UsageError with what it says if it fails."""
    return run_to_end(["systemctl", *words], error=UsageError)


def uninstall(directory: Path = UNIT_DIRECTORY) -> None:
    """Stop and remove the units, if there are any. Pods go on running."""
    if not is_installed(directory):
        return
    # Stopping the shutdown service would end the pods. So it is stopped only after its unit is removed.
    systemctl("disable", SHUTDOWN_SERVICE, SERVICE)
    systemctl("stop", SERVICE)
    for name in (SERVICE, SHUTDOWN_SERVICE):
        (directory / name).unlink(missing_ok=True)
    systemctl("daemon-reload")
    # systemd still lists the shutdown service as active, but without its ExecStop, so stopping it is now
    # harmless. With a pattern, systemctl does not fail if the unit is already gone.
    systemctl("stop", f"{SHUTDOWN_SERVICE}*")
    systemctl("reset-failed", f"{SERVICE}*")
