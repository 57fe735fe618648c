"""A component for tests of the supervisor: writes that it runs, and what it gets, into a file, and its name
into the file `stopped` beside it. With --fail it exits at once, until there is a file `mended`.

As the machine controller, it notes a shutdown, and reports the handover once there is a file `handed-over`.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import time
from pathlib import Path

import click

from h9s.programs.shutdown_notice import until_machine_shuts_down
from tests.waiting import block_until


@click.command()
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--fail", type=int, default=0)
def main(file: Path, fail: int) -> None:
    def note(text: str, where: Path = file) -> None:
        with where.open("a") as opened:
            opened.write(f"{text}\n")

    def stop(number: int, _frame: object) -> None:
        note(signal.Signals(number).name)
        note(file.name, file.with_name("stopped"))
        sys.exit(0)

    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGUSR1, stop)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGUSR1})
    note("runs")
    if fail and not file.with_name("mended").exists():
        sys.exit(fail)
    if file.name == "machine-controller":
        asyncio.run(until_machine_shuts_down())
        note("shutdown")
        block_until(file.with_name("handed-over").exists)
        os.kill(os.getppid(), signal.SIGUSR1)
    while True:
        time.sleep(60)
