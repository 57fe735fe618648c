"""Lets containers survive a restart of Docker: `live-restore` in the engine's configuration.

Docker applies this setting without a restart. The earlier configuration is saved, so that it can be put back.
See https://docs.docker.com/engine/daemon/live-restore/
"""

from __future__ import annotations

import json
from pathlib import Path

from h9s.errors import UsageError
from h9s.files.durable import replace_file
from h9s.machine import systemd
from h9s.machine.checks.engine import EngineFacts

DAEMON_JSON = Path("/etc/docker/daemon.json")
_SETTING = "live-restore"
_USUAL_ADDRESSES = ("unix:///var/run/docker.sock", "unix:///run/docker.sock")


def may_enable(engine: EngineFacts) -> bool:
    """Return whether the engine needs the setting and can have it."""
    # Only the machine's own Docker Engine reads DAEMON_JSON.
    if engine.address not in _USUAL_ADDRESSES or engine.unsupported or engine.error:
        return False
    # Docker would refuse to start with the setting if it is in a swarm, or if it already has live-restore on
    # its command line.
    return not engine.live_restore and not engine.is_in_swarm


def with_live_restore(text: str) -> str:
    """Return the configuration with `live-restore`, or unchanged if it has that setting, whatever its value.
    `text` is empty if there is no file. Raises ValueError if it is not a JSON object."""
    document = json.loads(text) if text.strip() else {}
    if not isinstance(document, dict):
        raise ValueError("not a JSON object")
    return text if _SETTING in document else json.dumps({**document, _SETTING: True}, indent=2) + "\n"


def enable_live_restore(*, note: Path, daemon_json: Path = DAEMON_JSON) -> bool:
    """Set `live-restore`, let Docker apply it, and return whether anything was changed. The earlier
    configuration is kept in the file `note`. Raises UsageError."""
    try:
        before = daemon_json.read_text(encoding="utf-8-sig") if daemon_json.exists() else ""
        after = with_live_restore(before)
        if after == before:
            return False
        replace_file(note, before.encode())
        daemon_json.parent.mkdir(exist_ok=True)
        # Docker does not start with half a file.
        replace_file(daemon_json, after.encode(), mode=0o644)
    except (OSError, ValueError) as error:
        raise UsageError(f'cannot add "{_SETTING}": true to {daemon_json}: {error}') from error
    systemd.systemctl("reload", "docker")
    return True


def undo(*, note: Path, daemon_json: Path = DAEMON_JSON) -> None:
    """Restore Docker's earlier configuration, unless somebody has changed the file since."""
    if not note.exists():
        return
    before = note.read_text(encoding="utf-8")
    if daemon_json.exists() and daemon_json.read_text(encoding="utf-8") == with_live_restore(before):
        if before:
            replace_file(daemon_json, before.encode())
        else:
            daemon_json.unlink()
        systemd.systemctl("reload", "docker")
    note.unlink()
