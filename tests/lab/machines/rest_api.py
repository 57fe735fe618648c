"""Asks Kubernetes' REST API as a kubeconfig says, from this machine or from a host, which has no kubectl."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys

import yaml

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.slowness import scaled
from tests.e2e.support import until

_LIST_NODES = """
import base64, http.client, json, ssl, sys, tempfile
config = json.load(sys.stdin)
cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
with tempfile.NamedTemporaryFile(buffering=0) as pair:
    pair.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
    tls.load_cert_chain(pair.name)
address = cluster["server"].removeprefix("https://")
connection = http.client.HTTPSConnection(address, context=tls, timeout=float(sys.argv[1]))
connection.request("GET", "/api/v1/nodes")
answer = json.load(connection.getresponse())
assert answer["kind"] == "NodeList", answer
print(*(node["metadata"]["name"] for node in answer["items"]))
"""


def roots_kubeconfig(lab: BareLaboratory, name: str) -> str:
    """The one that kubectl would use on a server."""
    return lab.run(name, "cat", "/root/.kube/config")


async def nodes_seen_on(lab: BareLaboratory, name: str, kubeconfig: str) -> list[str]:
    """The names of the nodes, at the first attempt."""
    text = json.dumps(yaml.safe_load(kubeconfig))
    command = ("python3", "-c", _LIST_NODES, str(scaled(30)))
    return (await asyncio.to_thread(lab.run, name, *command, text=text)).split()


async def await_rest_api(kubeconfig: str) -> None:
    """Wait until this machine gets the nodes."""
    command = [sys.executable, "-c", _LIST_NODES, str(scaled(3))]
    text = json.dumps(yaml.safe_load(kubeconfig))

    def missing() -> str:
        return subprocess.run(command, input=text, capture_output=True, text=True, check=False).stderr

    await until(lambda: asyncio.to_thread(missing), "the REST API", interval=0.5)
