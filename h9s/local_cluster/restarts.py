"""Kills a replica of a local cluster when a gateway asks for that, and starts it again a few seconds later.

A separate process, the *restarter*, waits and starts the replica, so that happens even if the gateway is gone
by then. Like a component, the restarter is recorded in a file, so `h9s down` finds and stops it.
"""

from __future__ import annotations

import time

from h9s.errors import UsageError
from h9s.local_cluster.layout import REPLICA_IDS, Layout
from h9s.local_cluster.machines import restart_command
from h9s.local_cluster.manager import exclusive, existing_cluster
from h9s.programs.processes import load_record, save_record, start_detached
from h9s.programs.runner import ProcessError

#: Long enough to see that the cluster does without the replica.
DOWN_SECONDS = 3.0
#: The wait for the cluster's lock is long, because `h9s up` holds it until the whole cluster is ready.
_LOCK_SECONDS = 300.0


def kill_for_a_while(layout: Layout, replica_id: str) -> None:
    """Send SIGKILL to the replica, and have it started again. Raises UsageError unless all replicas run and
    nobody starts or stops the cluster, and ProcessError if nothing could start it again."""
    cluster = existing_cluster(layout)
    if replica_id not in REPLICA_IDS:
        raise UsageError(f"{replica_id!r} is not one of the replicas {', '.join(REPLICA_IDS)}")
    with exclusive(layout):
        if stopped := [name for name in REPLICA_IDS if cluster.record(name) is None]:
            raise UsageError(
                f"all replicas must be running, and {' and '.join(stopped)} must be started first"
            )
        # The restarter of an earlier kill may still be waiting, if somebody has started the replica by hand.
        cluster.stop(_restarter(replica_id))
        command = [*restart_command(layout, cluster.programs), "--killed", replica_id]
        try:
            record = start_detached(command, log=layout.log_file(replica_id))
        except OSError as error:
            raise ProcessError(f"cannot run {command[0]}: {error.strerror}") from error
        save_record(record, layout.record_file(_restarter(replica_id)))
        cluster.kill(replica_id)


def start_after_a_while(layout: Layout, replica_id: str, *, seconds: float = DOWN_SECONDS) -> None:
    """Start the replica that `kill_for_a_while` has killed, unless it runs or the cluster was stopped since.
    Raises UsageError, ProcessError."""
    cluster = existing_cluster(layout)
    time.sleep(seconds)
    record_file = layout.record_file(_restarter(replica_id))
    with exclusive(layout, timeout=_LOCK_SECONDS):
        # `h9s down` removes this process's record, and the replica must then stay stopped.
        if load_record(record_file) is not None:
            record_file.unlink()
            cluster.start(replica_id)


def _restarter(replica_id: str) -> str:
    return f"restart-{replica_id}"
