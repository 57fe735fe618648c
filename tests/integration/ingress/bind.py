"""BIND on loopback. It has the root zone too, so it asks nobody else."""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import dns.asyncquery
import dns.exception
import dns.message

from h9s._pb import config_pb2, meta_pb2
from h9s.api.ingress.acme import DNS_SECRET, NAMESPACE
from tests.integration.ports import free_ports
from tests.waiting import until

KEY = base64.b64encode(b"only for the BIND of these tests").decode()
_HEAD = "$TTL 60\n@ SOA ns.home.example. ops.home.example. 1 60 60 600 60\n@ NS ns.home.example.\n"
#: The key may change all but the root and fixed.example.
_ZONES = {
    ".": "ns.home.example. A 127.0.0.1\n",
    "home.example": "ns A 127.0.0.1\n*.dynamic CNAME router.fixed.example.\n_acme-challenge TXT mine\n",
    "proofs.example": "",
    "fixed.example": (
        "router A 127.0.0.1\n"
        "_acme-challenge.shop CNAME shop.proofs.example.\n"
        "_acme-challenge.loop CNAME _acme-challenge.loop\n"
        "*.wild A 127.0.0.1\n"
        "_acme-challenge.to-host CNAME www.wild\n"
        "_acme-challenge.to-below CNAME _acme-challenge.www.wild\n"
        "_acme-challenge.to-alias CNAME www.dynamic.home.example.\n"
        "_acme-challenge.to-star CNAME *.proofs.example.\n"
        "_acme-challenge.to-key CNAME mail._domainkey.home.example.\n"
        "_acme-challenge.to-proof CNAME _acme-challenge.wild\n"
    ),
}


class Bind:
    def __init__(self) -> None:
        (self.port,) = free_ports(1)
        self.address = f"127.0.0.1:{self.port}"

    def secret(self, **changes: str) -> config_pb2.Secret:
        """With an entry "", it has none."""
        entries = {
            "provider": "rfc2136",
            "server": self.address,
            "key_name": "h9s",
            "key_secret": KEY,
            "resolvers": self.address,
            "nameservers": self.address,
            **changes,
        }
        return config_pb2.Secret(
            metadata=meta_pb2.ObjectMeta(name=DNS_SECRET, namespace=NAMESPACE),
            data={name: text.encode() for name, text in entries.items() if text},
        )

    async def texts(self, name: str) -> set[str] | None:
        """None while it starts."""
        try:
            answer = await dns.asyncquery.tcp(dns.message.make_query(name, "TXT"), "127.0.0.1", 5, self.port)
        except (OSError, EOFError, dns.exception.Timeout):
            return None
        return {one.to_text().strip('"') for found in answer.answer for one in found}


@asynccontextmanager
async def running_bind(folder: Path) -> AsyncIterator[Bind]:
    bind = Bind()
    configuration = f"""
        options {{
            directory "{folder}"; pid-file none; session-keyfile none; notify no; dnssec-validation no;
            listen-on port {bind.port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};
            query-source address 127.0.0.1; empty-zones-enable no;
        }};
        controls {{ }};
        key h9s {{ algorithm hmac-sha256; secret "{KEY}"; }};
    """
    for zone, records in _ZONES.items():
        (folder / f"zone-{zone}").write_text(_HEAD + records)
        policy = "" if zone in (".", "fixed.example") else "update-policy { grant h9s zonesub TXT; };"
        configuration += f'zone "{zone}" {{ type primary; file "zone-{zone}"; {policy} }};\n'
    (folder / "named.conf").write_text(configuration)
    # AppArmor lets the installed one read only the system's folders.
    installed = shutil.which("named", path=f"{os.environ['PATH']}:/usr/sbin")
    assert installed is not None
    program = shutil.copy(installed, folder)
    log = folder / "named.log"
    with log.open("ab") as file:
        process = await asyncio.create_subprocess_exec(
            program, "-4", "-g", "-n1", "-c", str(folder / "named.conf"), stdout=file, stderr=file
        )
    try:
        await until(lambda: "all zones loaded" in log.read_text())
        await until(lambda: bind.texts("_acme-challenge.home.example"))
        yield bind
    finally:
        process.kill()
        await process.wait()
