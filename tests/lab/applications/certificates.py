"""The machine that has ordered a certificate is lost: another one goes on with its account, and orders
nothing twice. The authority validates at a third machine, which orders nothing."""

from __future__ import annotations

import json
import shutil
import sys

from cluster.slowness import scaled
from h9s._pb import config_pb2
from h9s.programs.processes import ProcessRecord
from tests.e2e.support import until
from tests.integration.ingress.pebble import ENVIRONMENT, Pebble
from tests.lab.manifests import ingress
from tests.lab.outage import Outage
from tests.lab.support import run

NAME = "certificates"
HTTP, HTTPS = 8580, 8543
#: Waits until a browser would trust the host. Arguments: pebble's CA file and address, an ingress, the host.
BROWSER = f"""\
import socket, ssl, sys, time, urllib.request
ca, pebble, address, host = sys.argv[1:]
root = urllib.request.urlopen(f"https://{{pebble}}/roots/0", context=ssl.create_default_context(cafile=ca))
trust = ssl.create_default_context(cadata=root.read().decode())
deadline = time.monotonic() + {scaled(30)}
while True:
    try:
        trust.wrap_socket(socket.create_connection((address, {HTTPS})), server_hostname=host).close()
        break
    except OSError:
        if time.monotonic() > deadline:
            raise
        time.sleep(0.1)
"""


async def scenario(outage: Outage) -> None:
    lab, howbectl = outage.lab, outage.howbectl
    folder = lab.layout.host_dir("h1") / NAME
    folder.mkdir(exist_ok=True)
    address = lab.topology.host("h1").address
    pebble = Pebble(folder, address, [14000, 14001, 14002, 14003], target=address, http_port=HTTP)
    processes: list[ProcessRecord] = []

    def start_ingress(host: str, *options: str) -> None:
        command = [
            *(
                str(lab.programs / "howbe-ingress"),
                f"--client-config={lab.layout.machine(host).client_config('ingress')}",
            ),
            *(f"--node-name={host}", f"--data-dir={lab.layout.host_dir(host) / NAME}"),
            *(f"--ingress-class={NAME}", f"--http-port={HTTP}", f"--https-port={HTTPS}", *options),
        ]
        log = lab.layout.log_file(f"{host}.{NAME}")
        processes.append(lab.machine(host).start_process(command, log=log, environment=lab.environment))

    async def is_listening() -> str:
        return "" if "ACME directory available" in pebble.log.read_text() else "pebble to listen"

    async def secure(name: str) -> None:
        host = f"{name}.example"
        manifest = ingress(name, "none", host=host)
        manifest["spec"] |= {"ingressClassName": NAME, "tls": [{"hosts": [host], "secretName": name}]}
        await howbectl.ok("apply", "-n", NAME, "-f", "-", stdin=json.dumps(manifest))

        async def missing() -> str:
            secret, _ = await outage.client.look_up(config_pb2.Secret, name, NAME)
            return "" if secret else f"a Secret; pebble's log ends with {pebble.log.read_text()[-500:]}"

        await until(missing, f"the certificate of {host}", interval=0.2)
        browser = [sys.executable, "-c", BROWSER, pebble.settings.ca_file, pebble.management, address, host]
        await run(lab.machine("h1").inside(browser))

    async def is_serving() -> str:
        table = await howbectl.ok("get", "ingress", "plain", "-n", NAME, "-o", "yaml")
        return "" if f"ip: {address}" in table else table

    await howbectl.ok("label", "--overwrite", "namespace", "h9s-system", "h9s.io/acme=true")
    try:
        for program, *arguments in pebble.commands:
            command = [shutil.which(program) or program, *arguments]
            processes.append(
                lab.machine("h1").start_process(command, log=pebble.log, environment=ENVIRONMENT)
            )
        start_ingress("h1")
        await until(is_listening, "pebble")
        start_ingress(outage.victim, *pebble.settings.arguments())
        await howbectl.ok("create", "namespace", NAME)
        plain = ingress("plain", "none", host="plain.example")
        plain["spec"]["ingressClassName"] = NAME
        await howbectl.ok("apply", "-n", NAME, "-f", "-", stdin=json.dumps(plain))
        await until(is_serving, "the howbe-ingress of h1", interval=0.5)
        await secure("before")
        start_ingress("h2", *pebble.settings.arguments())
        await outage.lost()
        await secure("during")
        await outage.over()
        assert pebble.certificates_issued() == 2
        assert "now 2 accounts" not in pebble.log.read_text()
    finally:
        for process in processes:
            process.stop(grace=scaled(10))
    await howbectl.ok("delete", "namespace", NAME, "--wait=false")
