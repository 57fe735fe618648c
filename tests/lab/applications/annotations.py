"""A client signs in and gets its pod at one machine, and goes on at another when the first is lost."""

from __future__ import annotations

import json
import sys
from typing import Any

from cluster.slowness import scaled
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.programs.processes import ProcessRecord
from tests.e2e.support import until
from tests.lab.manifests import ingress, web
from tests.lab.outage import Outage
from tests.lab.support import run
from tests.unit.ingress.hashes import HASHES, PASSWORD

NAME = "annotated"
HTTP, OTHER = 8480, "h4"
ANNOTATIONS = {"auth-type": "basic", "auth-secret": "users", "affinity": "cookie", "rewrite-target": "/new"}
#: Prints the status, body and cookie of four requests. Arguments: an address, a password, a cookie.
BROWSER = f"""\
import base64, http.client, json, sys
address, password, cookie = sys.argv[1:]
credentials = base64.b64encode(f"ann:{{password}}".encode()).decode()
headers = {{"Authorization": "Basic " + credentials, "Cookie": cookie}}
def ask():
    connection = http.client.HTTPConnection(address, {HTTP}, timeout={scaled(20)})
    try:
        connection.request("GET", "/old", headers=headers | {{"Host": "{NAME}.example"}})
        answer = connection.getresponse()
    except OSError as error:
        return 0, str(error), ""
    return answer.status, answer.read().decode(), answer.getheader("Set-Cookie", "").partition(";")[0]
print(json.dumps([ask() for _ in range(4)]))
"""


def _manifests() -> str:
    listed = json.loads(web(2))
    listed["items"][0]["spec"]["template"]["spec"]["nodeName"] = "h2"
    entry = ingress(NAME, "web", host=f"{NAME}.example")
    entry["metadata"]["annotations"] = {NGINX_PREFIX + name: text for name, text in ANNOTATIONS.items()}
    entry["spec"]["ingressClassName"] = NAME
    listed["items"].append(entry)
    return json.dumps(listed)


async def scenario(outage: Outage) -> None:
    lab, howbectl = outage.lab, outage.howbectl

    def start(host: str) -> ProcessRecord:
        command = [
            *(
                str(lab.programs / "howbe-ingress"),
                f"--client-config={lab.layout.machine(host).client_config('ingress')}",
            ),
            *(f"--node-name={host}", f"--data-dir={lab.layout.host_dir(host) / NAME}"),
            *(f"--ingress-class={NAME}", f"--http-port={HTTP}", "--https-port=0"),
        ]
        log = lab.layout.log_file(f"{host}.{NAME}")
        return lab.machine(host).start_process(command, log=log, environment=lab.environment)

    async def ask(host: str, password: str = PASSWORD, cookie: str = "") -> list[Any]:
        browser = [sys.executable, "-c", BROWSER, lab.topology.host(host).address, password, cookie]
        return list(json.loads(await run(lab.machine(host).inside(browser))))

    async def await_both_pods(host: str, password: str = PASSWORD) -> None:
        async def missing() -> str:
            answers = await ask(host, password)
            return "" if len({pod for status, pod, _ in answers if status == 200}) == 2 else str(answers)

        await until(missing, f"both pods to answer at {host}", interval=0.5)

    async def store(hashed: str) -> None:
        metadata = {"name": "users", "namespace": NAME}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        stored = json.dumps(secret | {"stringData": {"auth": f"ann:{hashed}\n"}})
        await howbectl.ok("apply", "-f", "-", stdin=stored)

    async def is_logged() -> str:
        text = (lab.layout.host_dir(OTHER) / NAME / "access.log").read_text()
        return "" if f'"ingress":"{NAME}/{NAME}","pod":"{pod}"' in text else text

    processes = [start(outage.victim), start(OTHER)]
    try:
        await howbectl.ok("create", "namespace", NAME)
        await howbectl.ok("apply", "-n", NAME, "-f", "-", stdin=_manifests())
        await store(HASHES["apr1"])
        await await_both_pods(outage.victim)
        await await_both_pods(OTHER)
        _, pod, cookie = (await ask(outage.victim))[0]
        await outage.lost()
        assert await ask(OTHER, cookie=cookie) == [[200, pod, ""]] * 4
        await store("{PLAIN}changed")
        await await_both_pods(OTHER, "changed")
        assert {status for status, _, _ in await ask(OTHER)} == {401}
        await until(is_logged, "the access log")
        await outage.over()
    finally:
        for process in processes:
            process.stop(grace=scaled(10))
    await howbectl.ok("delete", "namespace", NAME, "--wait=false")
