"""Reads what `problems` judges."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from h9s._pb import apps_pb2, batch_pb2, config_pb2, core_pb2
from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import is_too_new, kind_of
from h9s.cli.commands.cluster.certificates import read_certificates
from h9s.cli.commands.notify import problems
from h9s.cli.commands.notify.alerts import Observation
from h9s.cli.commands.notify.problems import CERTIFICATE, Problem, Subject, subject_of
from h9s.client.client import Client
from h9s.errors import DamagedError, ForbiddenError, InvalidError

_WORKLOADS: tuple[type[Any], ...] = (
    apps_pb2.Deployment,
    apps_pb2.ReplicaSet,
    apps_pb2.ReplicationController,
    apps_pb2.StatefulSet,
    apps_pb2.DaemonSet,
    batch_pb2.CronJob,
    batch_pb2.Job,
    core_pb2.Pod,
)
#: How long one replica may take to list the certificates that it knows, in seconds.
_REPLICA_SECONDS = 1.0


class Observer:
    """Looks at one namespace, or at the whole cluster if `namespace` is empty."""

    def __init__(self, client: Client, *, namespace: str, warn: Callable[[str], None]) -> None:
        self._client = client
        self._namespace = namespace
        self._warn = warn
        self._unreadable: set[str] = set()

    async def observe(self) -> Observation:
        """The present problems. Raises what a list of workloads raises; other kinds may be forbidden."""
        client, now = self._client, self._client.clock.wall()
        workloads = [each for cls in _WORKLOADS for each in (await client.list(cls, self._namespace)).items]
        events = await self._list(core_pb2.Event, "type=Warning")
        secrets = await self._list(config_pb2.Secret, "type=kubernetes.io/tls")
        nodes = await self._list(core_pb2.Node)
        claims = await self._list(PersistentVolumeClaim)
        targets = await self._list(BackupTarget)
        found: dict[Subject, Problem] = {
            **problems.workload_problems(workloads, events=events, now=now),
            **problems.secret_problems(secrets, now=now),
            **problems.node_problems(nodes),
            **problems.claim_problems(claims),
            **problems.backup_problems(targets, now=now),
        }
        existing = {subject_of(each) for each in (*workloads, *secrets, *nodes, *claims, *targets)}
        kinds = {
            kind_of(cls).kind
            for cls in (*_WORKLOADS, config_pb2.Secret, core_pb2.Node, PersistentVolumeClaim, BackupTarget)
        }
        if not self._namespace:
            certificates = await read_certificates(client, client.servers, timeout=_REPLICA_SECONDS)
            if certificates is not None:
                found |= problems.certificate_problems(certificates, now=now)
                existing |= {Subject(CERTIFICATE, "", each.holder) for each in certificates.everything}
                kinds.add(CERTIFICATE)
        return Observation(found, existing, kinds - self._unreadable)

    async def _list(self, cls: type[Any], selector: str = "") -> Sequence[Any]:
        kind = kind_of(cls)
        if self._namespace and not kind.namespaced:
            return ()
        try:
            listing = await self._client.list(cls, self._namespace, field_selector=selector)
        except InvalidError as error:
            if not is_too_new(kind, error):
                raise
            return ()
        except (ForbiddenError, DamagedError) as error:
            if kind.kind not in self._unreadable:
                self._warn(f"{kind.plural} are left out: {error.message}")
            self._unreadable.add(kind.kind)
            return ()
        self._unreadable.discard(kind.kind)
        return listing.items
