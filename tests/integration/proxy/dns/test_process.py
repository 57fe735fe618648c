"""howbe-proxy as a process answers names, also where it starts while the control plane is away."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import dns.asyncquery
import dns.exception
import dns.message
import pytest

from h9s import pki
from h9s._pb import network_pb2
from h9s.api.manifests import codec
from h9s.apiserver.settings import new_network
from h9s.config import ClientConfig
from tests.integration.apiserver.serving import CA, serving
from tests.waiting import TIMEOUT_SECONDS, expiring, until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root answers at port 53")

HOST = "127.76.0.10"
NETWORK = new_network(
    network_pb2.ClusterNetworkSpec(
        service_cidr="127.76.0.0/16", dns_address=HOST, upstream_dns=["127.0.0.1:1"]
    ),
    source=Path("test"),
)
SERVICE = """
apiVersion: v1
kind: Service
metadata: { name: web, namespace: default }
spec: { clusterIP: 127.76.0.70, ports: [{ port: 80 }] }
"""


async def start(folder, server):
    credential = pki.issue(CA, common_name="n1", organization=pki.ROLE_NODE)
    config = folder / "client.yaml"
    ClientConfig(
        servers=(server,), ca=CA.certificate, certificate=credential.certificate, key=credential.key
    ).save(config)
    return await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.proxy", "--client-config", str(config), "--node-name", "n1"),
        *("--data-dir", str(folder / "data"), "--mode", "userspace", "--cluster-label", "dns-test"),
    )


async def stop(process):
    process.terminate()
    assert await process.wait() == 0


async def until_found(name, expected):
    query = dns.message.make_query(name, "A")
    found: list[str] = []
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while found != expected:
            try:
                reply = await dns.asyncquery.udp(query, HOST, timeout=expiring(0.5), ignore_errors=True)
                found = [record.to_text() for one in reply.answer for record in one]
            except (dns.exception.DNSException, OSError):
                found = []
            await asyncio.sleep(0.02)


async def test_names_resolve_without_the_control_plane_even_after_a_restart(tmp_path):
    async with serving(network=NETWORK) as cluster, cluster.client() as client:
        process = await start(tmp_path, cluster.address)
        try:
            await until_found("kubernetes.default.svc.cluster.local", ["127.76.0.1"])
            (service,) = codec.load_manifests(SERVICE)
            await client.create(service)
            await until_found("web.default.svc.cluster.local", ["127.76.0.70"])
            await kept(tmp_path)
        finally:
            await stop(process)
    process = await start(tmp_path, "127.0.0.1:1")
    try:
        await until_found("web.default.svc.cluster.local", ["127.76.0.70"])
    finally:
        await stop(process)


async def kept(folder):
    """Until what was seen is on disk."""
    await until(lambda: any(b"127.76.0.70" in one.read_bytes() for one in files(folder)))


def files(folder):
    return [one for one in (folder / "data").rglob("*") if one.is_file()]
