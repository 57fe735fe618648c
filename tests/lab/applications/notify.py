"""`howbectl notify` on two machines, of which one is lost: each message comes once."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from cluster.lab.laboratory import Laboratory
from cluster.slowness import scaled
from h9s.programs.processes import ProcessRecord
from tests.e2e.support import Howbectl, until
from tests.lab.outage import Outage

PORT = 9977
RECEIVER = f"""\
import http.server
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode(), flush=True)
        self.send_response(204)
        self.end_headers()
    def log_message(self, *_):
        pass
http.server.HTTPServer(("", {PORT}), Handler).serve_forever()
"""
BROKEN = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: notified, namespace: notified}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeName: h1
      containers:
      - {name: web, image: "h9s-hello:1", envFrom: [{configMapRef: {name: settings}}]}
"""


def _start(lab: Laboratory, host: str, name: str, *words: str) -> ProcessRecord:
    log = lab.layout.log_file(f"{host}.{name}")
    return lab.machine(host).start_process(words, log=log, environment=lab.environment)


def _received(log: Path, name: str) -> list[dict[str, str]]:
    lines = log.read_text().split("\n")[:-1]
    alerts = (alert for line in lines for alert in json.loads(line)["alerts"])
    # A server has the name of its node, and messages of its own.
    return [alert for alert in alerts if alert["name"] == name and alert["kind"] != "Server"]


async def _is_stuck(howbectl: Howbectl) -> str:
    table = await howbectl.ok("get", "pods", "-n", "notified")
    return "" if "CreateContainerConfigError" in table else table or "a pod"


async def scenario(outage: Outage) -> None:
    lab, howbectl = outage.lab, outage.howbectl
    log = lab.layout.log_file("h1.receiver")
    url = f"http://{lab.topology.host('h1').address}:{PORT}/hook"
    notify = [str(lab.programs / "howbectl"), "notify", f"--webhook={url}", "--after=4s"]

    async def told(name: str, *statuses: str) -> str:
        async def missing() -> str:
            return "" if len(_received(log, name)) >= len(statuses) else log.read_text() or "any message"

        await until(missing, f"the messages about {name}")
        assert tuple(alert["status"] for alert in _received(log, name)) == statuses
        return _received(log, name)[0]["cause"]

    processes = [_start(lab, "h1", "receiver", sys.executable, "-c", RECEIVER)]
    try:
        await howbectl.ok("create", "namespace", "notified")
        await howbectl.ok("apply", "-f", "-", stdin=BROKEN)
        await until(lambda: _is_stuck(howbectl), "the pod to miss its ConfigMap", interval=0.5)
        processes.append(_start(lab, outage.victim, "notify", *notify))
        assert "settings" in await told("notified", "firing")
        processes += [_start(lab, host, "notify", *notify) for host in ("h1", "h2")]
        await outage.lost()
        assert "howbelet" in await told(outage.victim, "firing")
        await howbectl.ok("create", "configmap", "settings", "-n", "notified")
        await outage.over()
        await told("notified", "firing", "resolved")
        await told(outage.victim, "firing", "resolved")
    finally:
        for process in processes:
            process.stop(grace=scaled(1))
    await howbectl.ok("delete", "namespace", "notified", "--wait=false")
