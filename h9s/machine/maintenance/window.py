"""The window in which machines reboot unattended. Pure."""

from __future__ import annotations

from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines.maintenance import REBOOT
from h9s.settings.table import RebootWindow
from h9s.syntax import cron_schedules


def due_reboot(settings: ClusterSettings, *, now: float, after: float = 0.0) -> Maintenance | None:
    """Return the Maintenance for a window that is open, has had none yet, and has opened later than
    `after`."""
    window = settings.spec.reboot_window
    seconds = 60 * (window.minutes or RebootWindow.minutes)
    after = max(after, now - seconds, settings.status.last_reboot_window.seconds)
    opened = cron_schedules.parse(window.schedule, window.time_zone).latest(after=after, until=now)
    if opened is None:
        return None
    request = Maintenance()
    request.metadata.generate_name = "reboot-window-"
    spec = request.spec
    spec.action = REBOOT
    spec.if_required = not window.always
    spec.not_after.seconds = int(opened + seconds)
    spec.delete_empty_dir_data = window.delete_empty_dir_data
    spec.ignore_unready = window.ignore_unready
    return request
