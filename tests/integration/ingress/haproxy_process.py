"""A real HAProxy, and the contents that a test gives it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil

from h9s import pki
from h9s.api.ingress.routing.rules import Rules, match_of
from h9s.ingress.backends import Backend
from h9s.ingress.haproxy import Haproxy
from h9s.ingress.haproxy_config import Contents

PROGRAM = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin") or "haproxy"


def certificate(name):
    made = pki.issue(pki.create_ca(name), common_name=name, organization="x", dns_names=[name], server=True)
    return made.certificate + made.key


FALLBACK = certificate("fallback.example")


def wanted(routes, backends):
    rules = Rules({match_of(*key): target for key, target in routes.items()}, (), (), ())
    return Contents(rules, {target: Backend(tuple(some)) for target, some in backends.items()}, {}, FALLBACK)


@contextlib.asynccontextmanager
async def running(folder, **options):
    haproxy = Haproxy(folder, program=PROGRAM, drain_seconds=2.0, **options)
    task = asyncio.create_task(haproxy.run())
    try:
        yield haproxy
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
