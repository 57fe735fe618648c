"""howbe-ingress as a process beside a real apiserver, and the manifests that it serves."""

from __future__ import annotations

import asyncio
import sys
from contextlib import asynccontextmanager

from h9s import pki
from h9s._pb import core_pb2
from h9s.api.manifests import codec
from h9s.config import ClientConfig
from tests.integration.apiserver.serving import CA, serving
from tests.integration.ingress.upstreams import get
from tests.integration.ports import free_ports
from tests.waiting import until

NODE = """
apiVersion: v1
kind: Node
metadata: { name: n1 }
"""


def service(name):
    return f"""
apiVersion: v1
kind: Service
metadata: {{ name: {name}, namespace: default }}
spec: {{ ports: [{{ name: http, port: 80 }}] }}
"""


def endpoint_slice(name, *upstreams, ready=True):
    addresses = ", ".join(
        f"{{ addresses: [{one.host}], conditions: {{ ready: {str(ready).lower()} }} }}" for one in upstreams
    )
    return f"""
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{ name: {name}-1, namespace: default, labels: {{ kubernetes.io/service-name: {name} }} }}
addressType: IPv4
ports: [{{ name: http, port: 8080 }}]
endpoints: [{addresses}]
"""


def ingress(name, host, to, *, tls=""):
    secure = f"tls: [{{ hosts: [{host}], secretName: {tls} }}]" if tls else ""
    return f"""
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{ name: {name}, namespace: default }}
spec:
  {secure}
  rules:
    - host: {host}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {{ service: {{ name: {to}, port: {{ name: http }} }} }}
"""


class Running:
    """The process, and its cluster."""

    def __init__(self, cluster, client, folder):
        self.cluster = cluster
        self.client = client
        self.folder = folder
        self.http, self.https, self.metrics = free_ports(3)
        credential = pki.issue(CA, common_name="n1", organization=pki.ROLE_NODE)
        ClientConfig(
            servers=(cluster.address,),
            ca=CA.certificate,
            certificate=credential.certificate,
            key=credential.key,
        ).save(folder / "client.yaml")

    async def start(self, *options):
        self.process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "h9s.ingress", "--client-config", str(self.folder / "client.yaml")),
            *("--node-name", "n1", "--data-dir", str(self.folder / "data"), "--bind", "127.0.0.1"),
            *("--http-port", str(self.http), "--https-port", str(self.https)),
            *("--address", "192.0.2.10", "--metrics-address", f"127.0.0.1:{self.metrics}"),
            *options,
        )

    async def stop(self):
        self.process.terminate()
        assert await self.process.wait() == 0

    async def create(self, *texts):
        for text in texts:
            for obj in codec.load_manifests(text):
                await self.client.create(obj)

    async def until(self, host, expected, path="/"):
        """Wait until a request is answered with the given status or body."""

        async def answer():
            try:
                status, body = await get(self.http, host, path)
            except (OSError, asyncio.IncompleteReadError):
                return False
            return expected in (status, body)

        await until(answer)

    async def events(self, name):
        listed = await self.client.list(core_pb2.Event, "default")
        return {one.reason: one.message for one in listed.items if one.involved_object.name == name}


@asynccontextmanager
async def running(folder, **timings):
    async with serving(**timings) as cluster, cluster.client() as client:
        world = Running(cluster, client, folder)
        await world.create(NODE)
        await world.start()
        try:
            yield world
        finally:
            if world.process.returncode is None:
                await world.stop()
