"""A client for one piece of work whose errors a person reads: a command of howbectl, or a run of a sync.

A daemon's client waits for the cluster as long as it takes. This one gives up, and says why.
"""

from __future__ import annotations

import os
import random
from collections.abc import Coroutine
from dataclasses import replace
from typing import TYPE_CHECKING, Any, TypeVar

from h9s.clock import Clock
from h9s.errors import CommandError, TimeoutExpiredError, UnavailableError

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.config import ClientConfig

T = TypeVar("T")


def open_client(config: ClientConfig, *, clock: Clock, rng: random.Random, deadline: float) -> Client:
    """Return a client whose requests fail after `deadline` seconds. It connects when it is first used."""
    # The program reports its own one-line errors. gRPC must not print others beside them, and reads this
    # variable when it is imported.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    from h9s.client.client import Client
    from h9s.client.connection.transport import CallObserver
    from h9s.client.retry import DEFAULT_POLICY

    # If a server refuses the certificate and the rest cannot be reached, the client does not wait for those.
    policy = replace(DEFAULT_POLICY, deadline=deadline, waits_despite_refusal=False)
    return Client(config, clock=clock, rng=rng, retry=policy, name="howbectl", observer=CallObserver())


async def explaining_connection_errors(work: Coroutine[Any, Any, T], client: Client) -> T:
    """Return the result of `work`, which uses `client`. If the cluster does not answer, raise a CommandError
    with the addresses that were tried. If the cluster is stopped, that happens before the deadline."""
    from h9s.client.connection.reachability import fail_early_if_unreachable

    try:
        # The client may know newer addresses than its configuration.
        return await fail_early_if_unreachable(work, (*client.servers, *client.config.servers))
    except (UnavailableError, TimeoutExpiredError) as error:
        from h9s.client.connection.explanations import explain

        message = explain(error, client.servers, client.config.certificate, now=client.clock.wall())
        raise CommandError(message) from error
