"""The process that `notifications.py` starts. Its standard input is the Secret with the setting."""

from __future__ import annotations

import asyncio
import logging
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

from h9s._pb.config_pb2 import Secret
from h9s.cli.session import DEFAULT_REQUEST_TIMEOUT
from h9s.client.certificate_renewal import CertificateRenewal
from h9s.client.client import Client
from h9s.client.configuration import load_checked
from h9s.client.identity_lease import IdentityLease
from h9s.client.retry import DEFAULT_POLICY
from h9s.clock import SystemClock, system_random
from h9s.conventions.notifications import NOTIFIER
from h9s.host.forking import set_process_name
from h9s.machine.supervisor.supervisor import stop_with
from h9s.notifier.notifier import notifier_for
from h9s.programs.daemon import CONTROL_LOOP_NICE, renice, run_daemon
from h9s.settings.table import Notifications

logger = logging.getLogger("h9s.machine.controller.notifier")


def main(machine: str, config: str, parent: str) -> None:
    """Notify until stopped, or until the process with the id `parent` ends."""
    stop_with(int(parent))
    set_process_name(NOTIFIER)
    renice(CONTROL_LOOP_NICE)
    secret = Secret.FromString(sys.stdin.buffer.read())
    run_daemon(partial(_serve, secret, machine, Path(config)), name=NOTIFIER)


async def _serve(secret: Secret, machine: str, config: Path) -> None:
    retry = replace(DEFAULT_POLICY, deadline=DEFAULT_REQUEST_TIMEOUT)
    clock, rng = SystemClock(), system_random()
    async with (
        Client(load_checked(config), clock=clock, rng=rng, retry=retry, name=NOTIFIER) as client,
        asyncio.TaskGroup() as group,
    ):
        notifier = notifier_for(
            client, Notifications.of(secret), on_sent=partial(logger.info, "sent: %r"), warn=logger.warning
        )
        group.create_task(notifier.run(), name=NOTIFIER)
        group.create_task(CertificateRenewal(config, client).run(), name="certificate")
        group.create_task(IdentityLease(client, NOTIFIER, machine).run(), name="identity-lease")


if __name__ == "__main__":
    main(*sys.argv[1:])
