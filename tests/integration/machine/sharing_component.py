"""A component that can share a process. It counts a call, serves its metrics, and fails while FILE exists."""

import asyncio
import logging
from pathlib import Path

import click

from h9s.client.connection import metrics
from h9s.errors import UsageError
from h9s.monitoring.metrics import serve_metrics
from h9s.programs.daemon import Daemon, DaemonCommand


@click.command(cls=DaemonCommand)
@click.argument("file", type=click.Path(path_type=Path))
@click.argument("port")
def main(file, port):
    fails = file.exists()

    async def serve():
        if fails:
            raise UsageError(f"{file.name} is broken")
        metrics.REDIRECTS.labels(file.name).inc()
        logging.getLogger("test").warning("I am %s", file.name)
        serve_metrics(f"127.0.0.1:{port}")
        await asyncio.Event().wait()

    return Daemon(file.name, serve)
