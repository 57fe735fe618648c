"""A stack across machines sees its clients' addresses and Docker's resolver, as it does under Compose."""

from __future__ import annotations

import asyncio
import json

from h9s.machine_parts.layout import HOWBELET, PROXY
from tests.e2e.support import ForkedHowbectl, until
from tests.lab.support import run
from tests.waiting import expiring

PORT = 21880
#: It answers with the address of its client.
SERVER = """mkdir -p /www/cgi-bin; cd /www
printf '#!/bin/sh\\necho Content-Type: text/plain; echo; echo $$REMOTE_ADDR' >cgi-bin/index.cgi
chmod +x cgi-bin/index.cgi; exec httpd -f -p 0.0.0.0:80"""


def service(node, script, **keys):
    placement = {"constraints": [f"node.hostname=={node}"]}
    usual = {"image": "busybox", "init": True, "networks": ["front"], "deploy": {"placement": placement}}
    return usual | {"command": ["sh", "-c", script], **keys}


async def test_a_stack_sees_its_clients_and_dockers_resolver_also_after_restarts_of_h9s(lab):
    howbectl = ForkedHowbectl(lab)
    services = {"who": service("h2", SERVER, ports=[f"{PORT}:80"]), "web": service("h1", "sleep 9999")}
    project = json.dumps({"services": services, "networks": {"front": {}}})
    await howbectl.ok("stack", "deploy", "-c", "-", "seen", stdin=project)
    fetch = f"timeout {expiring(3):.0f} wget -qO-"
    urls = [f"http://{host.address}:{PORT}" for host in lab.topology.hosts.values()]

    async def in_service(name, script):
        return (await howbectl.run("-n", "seen", "exec", f"deployment/{name}", "--", "sh", "-c", script)).out

    async def missing():
        for url in urls:
            seen = await run(["sh", "-c", f"curl --noproxy '*' -sS -m{expiring(3)} {url} 2>&1; true"])
            if seen.strip() != lab.topology.host_link_address:
                return f"this machine is {seen!r} at {url}"
            for name in services:
                if not await in_service(name, f"{fetch} {url}"):
                    return f"{name} gets no answer at {url}"
        answer = await in_service("web", "nslookup -type=a who. 127.0.0.11")
        return "" if "Name:" in answer else f"the resolver says {answer!r}"

    await until(missing, "all answers")
    assert "KUBERNETES" not in (variables := await in_service("web", "env"))
    assert "HOSTNAME=web" in variables
    for component in (HOWBELET, PROXY):
        assert await asyncio.to_thread(lab.kill, "h1", component)
        assert await asyncio.to_thread(lab.start, "h1", component)
    await until(missing, "all answers after the restarts")
    await howbectl.ok("stack", "rm", "--yes", "seen")
