"""Describes this machine's own settings in the form in which the cluster keeps them."""

from __future__ import annotations

import logging
from dataclasses import asdict
from pathlib import Path

from h9s._pb.apiserver_pb2 import ApiserverConfiguration, TimingsConfiguration
from h9s._pb.cluster_settings_pb2 import MachineDefaults, MachineReport
from h9s.api.cluster.cluster_settings import certificates_in
from h9s.api.manifests.text_encoding import decode
from h9s.apiserver.settings import Settings
from h9s.errors import InvalidError
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

logger = logging.getLogger(__name__)


def shared_settings(settings: MachineSettings) -> MachineDefaults:
    """Return this machine's values of the settings that the cluster has defaults for."""
    if not settings.ingress:
        return MachineDefaults(vip=settings.vip)
    return MachineDefaults(
        vip=settings.vip,
        ingress=True,
        **asdict(settings.requests),
        # A value that is the default is left unset.
        access_log=None if settings.access_log else False,
        acme_email=settings.acme.email,
        acme_server=settings.acme.server,
        acme_ca=_read_certificates(settings.acme.ca_file),
    )


def _read_certificates(path: str) -> str:
    try:
        return certificates_in(decode(Path(path).read_bytes(), path)) if path else ""
    except (OSError, ValueError, InvalidError) as error:
        logger.warning("new machines need their own --acme-ca-file: cannot share %s: %s", path, error)
        return ""


def server_report(settings: MachineSettings, layout: Layout) -> MachineReport:
    """Return the settings that this server uses, named by its replica's id. Raises UsageError for a bad
    apiserver.yaml."""
    own = Settings.load(layout.apiserver_config)
    report = MachineReport(
        name=own.replica_id,
        shared=shared_settings(settings),
        worker=settings.worker,
        apiserver=ApiserverConfiguration(
            disk_reserve_bytes=own.disk_reserve_bytes,
            history_max_bytes=own.history.max_bytes,
            history_max_age_seconds=int(own.history.max_age),
            history_in_memory_bytes=own.history.recent_max_bytes,
            timings=TimingsConfiguration(**asdict(own.timings)),
        ),
    )
    audit, snapshots = report.apiserver.audit, report.state_snapshots
    audit.enabled = own.audit is not None
    if own.audit is not None:
        audit.path = str(own.audit.path)
        audit.max_bytes, audit.max_files = own.audit.max_bytes, own.audit.max_files
    schedule = settings.state_snapshots
    snapshots.every_hours, snapshots.keep = schedule.every_hours, schedule.keep
    snapshots.directory = str(schedule.directory or layout.state_snapshots)
    return report
