"""The project in `observed/` under Docker Compose and under h9s: what its containers observe from their start
to their end is the same, except for the differences that this file lists."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import socket
import subprocess
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from cluster.images.published import PYTHON, own_name
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import ensure_images
from tests.e2e.support import ForkedHowbectl, until
from tests.waiting import TIMEOUT_SECONDS

pytestmark = pytest.mark.docker

SERVICES = {"db", "cache", "migrate", "app", "guest", "tuned", "mail", "ldap", "machine"}
#: Pairs of events, of which `depends_on` puts the first before the second.
ORDER = (
    ("db listens", "migrate starts"),
    ("migrate ends", "app starts"),
    ("cache listens", "app starts"),
    ("app ends", "db is told to stop"),
    ("app ends", "cache is told to stop"),
)

#: The differences that h9s has, by a regular expression for `SERVICE: OBSERVATION`. The manual lists them in
#: "What a container sees". Anything else must be mended, or become a lost function of `stack check`.
KNOWN = {
    r".*: resolv.conf (nameserver|search|options)": "the same names resolve, and 127.0.0.11 answers too",
    r".*: mount /dev/termination-log": "it is one more file, which nothing has to read",
    r"app: variable _H9S_ARGS_\d+": "it is one more variable, which carries a hidden argument",
    r"tuned: mount /etc/(hosts|resolv.conf)": "these two files stay writable under `read_only`",
    r"db: file /data|tuned: file /shared": "everybody may write to a new volume whose path the image lacks",
    r"guest: name of the service is its address": "a guest has a name here, and none under Compose",
    r".*: (process OOM score|limit processor weight|limit swap)": (
        "they decide only who gives way on a machine that is short of memory or processors"
    ),
    # The next two can matter to a program, but no file shows whether they do. The manual has the remedies.
    r".*: peer (?!cache ).* has the address of its name": (
        "a name stands for an address that outlives the pod; `cache` shows that `dnsrr` turns that off"
    ),
    r"ldap: mount /(etc/app.conf|run/secrets/token)": (
        "they are read-only, as under Compose if they come from a `file`"
    ),
}


class Run:
    """A copy of the project, and what its containers have written down."""

    def __init__(self, folder: Path) -> None:
        self.name = f"h9s-test-{uuid.uuid4().hex[:8]}"
        self.file, self._out = folder / "project/compose.yaml", folder / "out"
        shutil.copytree(Path(__file__).with_name("observed"), self.file.parent)
        # The containers run as several users.
        self._out.mkdir()
        self._out.chmod(0o777)
        (self._out / "events").touch()
        (self._out / "events").chmod(0o666)
        with socket.create_server(("", 0)) as free:
            port = free.getsockname()[1]
        variables = {"OUT": self._out, "PREFIX": self.name, "PORT": port, "TOKEN": "t0ken"}
        self.file.with_name(".env").write_text("".join(f"{k}={v}\n" for k, v in variables.items()))

    async def until_all_have_looked(self) -> None:
        def silent() -> str:
            return " ".join(sorted(SERVICES - {each.stem for each in self._out.glob("*.json")}))

        await until(lambda: asyncio.to_thread(silent), "the observations of all services", interval=0.5)

    def observations(self) -> dict[str, object]:
        found: dict[str, object] = {}
        for service in SERVICES:
            text = (self._out / f"{service}.json").read_text().replace(self.name, "PROJECT")
            found |= {f"{service}: {key}": value for key, value in json.loads(text).items()}
        events = (self._out / "events").read_text().splitlines()
        found["all: events"] = sorted(events)
        for first, second in ORDER:
            found[f"all: {first} before {second}"] = events.index(first) < events.index(second)
        return found


async def under_compose(run: Run, command: Sequence[str], ending: str) -> dict[str, object]:
    def compose(*arguments: str) -> None:
        done = subprocess.run(
            [*command, "--project-name", run.name, "--file", str(run.file), *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        assert done.returncode == 0, done.stderr

    try:
        await asyncio.to_thread(compose, "up", "--detach")
        await run.until_all_have_looked()
        await asyncio.to_thread(compose, ending)
    finally:
        await asyncio.to_thread(compose, "down", "--volumes", "--timeout=0")
    return run.observations()


async def under_h9s(run: Run, howbectl: ForkedHowbectl, ending: str) -> dict[str, object]:
    limit = f"--timeout={TIMEOUT_SECONDS:.0f}s"
    await howbectl.ok("stack", "deploy", "-c", str(run.file), limit, run.name, timeout=2 * TIMEOUT_SECONDS)
    await run.until_all_have_looked()
    await howbectl.ok("stack", ending, "--yes", limit, run.name, timeout=2 * TIMEOUT_SECONDS)
    return run.observations()


def unknown_differences(compose: Mapping[str, object], h9s: Mapping[str, object]) -> list[str]:
    return [
        f"{key}: {compose.get(key)!r} under Compose, {h9s.get(key)!r} under h9s"
        for key in sorted({*compose, *h9s})
        if compose.get(key) != h9s.get(key) and not any(re.fullmatch(each, key) for each in KNOWN)
    ]


@pytest.mark.timeout(900)
async def test_containers_observe_what_they_observe_under_compose(compose_command: list[str], tmp_path: Path):
    ensure_images({own_name("python:latest"): PYTHON})
    async with temporary_cluster(tmp_path / "state", workers=1, runtime="docker") as running:
        howbectl = ForkedHowbectl(running.cluster)
        # As in the project, nothing answers for outside names.
        nowhere = json.dumps({"spec": {"upstreamDNS": ["127.0.0.1:9"]}})
        await howbectl.ok("patch", "clusternetwork", "cluster", "--type=merge", "--patch", nowhere)
        for of_compose, of_h9s in (("stop", "stop"), ("down", "rm")):
            expected = await under_compose(
                Run(tmp_path / f"compose-{of_compose}"), compose_command, of_compose
            )
            # Two runs that fail in the same way would not differ either.
            assert expected["app: stop reaches the database"] == "db"
            assert expected["app: peer db by TCP"] is True
            found = await under_h9s(Run(tmp_path / f"h9s-{of_h9s}"), howbectl, of_h9s)
            differences = unknown_differences(expected, found)
            assert not differences, "\n".join([f"until `stack {of_h9s}`:", *differences])
