"""What a Compose file expects of Docker holds on several machines, and through the loss of one."""

from __future__ import annotations

import tempfile
from pathlib import Path

from h9s._pb import core_pb2
from h9s.api.workloads.pods import is_ready
from tests.e2e.support import describe, until
from tests.lab.outage import Outage
from tests.waiting import TIMEOUT_SECONDS, expiring

STACK = "composed"
FILE = """\
services:
  my_db:
    image: busybox
    # It has a shell only if the volume was filled from the image.
    volumes: ["programs:/bin", "./site:/site:ro", /site/cache]
    command: httpd -f -p 5432 -h /site
    healthcheck: {test: "wget -qO- http://my_db:5432/page", interval: 1s, start_period: 5m}
    networks: {back: {aliases: [db.internal]}}
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.role == manager, node.hostname == h1]}}
  migrate:
    image: busybox
    user: "root:4242"
    secrets: [password]
    # It is not repeated, so it fails unless the database is there.
    command: sh -ec 'test $$(id -g) = 4242; grep secret /run/secrets/password; wget -qO- my_db:5432/page'
    depends_on: {my_db: {condition: service_healthy}}
    networks: [back]
    deploy: {placement: {constraints: [node.hostname == h1]}}
  web:
    image: busybox
    command: httpd -f -p 80 -h /etc
    depends_on: {migrate: {condition: service_completed_successfully}}
    networks: [front, back]
    stop_grace_period: 0s
    deploy: {replicas: 3, placement: {constraints: [node.role == manager]}}
  visitor:
    image: busybox
    command: sleep 9999
    networks: [front]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname == h2]}}
networks: {front: , back: {internal: true}}
volumes: {programs: }
secrets: {password: {file: password}}
"""


async def scenario(outage: Outage) -> None:
    howbectl = outage.howbectl

    async def fetch(service: str, url: str) -> str:
        command = ("timeout", str(expiring(2)), "wget", "-qO-", url)
        return (await howbectl.run("exec", "-n", STACK, await pod_of(service), "--", *command)).out

    async def pods(service: str) -> list[core_pb2.Pod]:
        selector = f"h9s.io/service={service}"
        return list((await outage.client.list(core_pb2.Pod, STACK, label_selector=selector)).items)

    async def pod_of(service: str) -> str:
        found = [pod for pod in await pods(service) if pod.spec.node_name != outage.victim]
        return max(found, key=is_ready).metadata.name

    async def reaches(service: str, url: str, text: str) -> None:
        async def missing() -> str:
            return "" if text in await fetch(service, url) else "no answer"

        await until(missing, f"{service} to reach {url}")

    async def has_moved() -> str:
        found = await pods("web")
        elsewhere = [pod for pod in found if is_ready(pod) and pod.spec.node_name != outage.victim]
        return "" if len(elsewhere) == 3 else describe(found)

    try:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            (folder / "site").mkdir()
            for path, text in {"compose.yaml": FILE, "password": "secret", "site/page": "data"}.items():
                (folder / path).write_text(text)
            seconds = 2 * TIMEOUT_SECONDS
            deploy = ("stack", "deploy", "-c", str(folder / "compose.yaml"), f"--timeout={seconds:.0f}s")
            await howbectl.ok(*deploy, STACK, timeout=2 * seconds)
        await reaches("web", "http://db.internal:5432/page", "data")
        await reaches("visitor", "http://web/passwd", "root")
        assert await fetch("visitor", "http://my_db:5432/page") == ""
        assert outage.victim in {pod.spec.node_name for pod in await pods("web")}

        await outage.lost()
        await until(has_moved, "the lost replica to be replaced")
        await reaches("visitor", "http://web/passwd", "root")
        await reaches("web", "http://my_db:5432/page", "data")
        await outage.over()
    finally:
        await howbectl.run("stack", "rm", "--volumes", "--detach", STACK)
