"""Sends the same requests to a Kubernetes apiserver and to a temporary h9s, and compares the answers.

Most requests are objects that it generates from that server's OpenAPI, with valid, missing and borderline
values. It stores objects only in new namespaces, and deletes those at the end. Exit code 1: a difference is
not in cluster/comparison/known_differences.yaml. Exit code 2: it could not compare.
"""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
import tempfile
import uuid
from pathlib import Path

from cluster.comparison.cases import load_cases
from cluster.comparison.differences import Difference, compare, load_known, report
from cluster.comparison.generated import generate_cases
from cluster.comparison.lives import POOL, load_lives
from cluster.comparison.servers import answers_of, openapi_of
from h9s._pb.network_pb2 import ClusterNetwork
from h9s.api.network import cluster_network
from h9s.errors import H9sError
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.temporary import temporary_cluster


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(prog="scripts/compare-with-kubernetes", description=__doc__)
    parser.add_argument("kubeconfig", type=Path, help="an administrator's, with a token or a certificate")
    parser.add_argument("--server", default="", metavar="https://HOST:PORT", help="default: the kubeconfig's")
    parser.add_argument("--show-known", action="store_true", help="also list each known difference")
    parser.add_argument(
        "--share", type=int, default=1, metavar="N", help="send only one in N of the generated objects"
    )
    parser.add_argument(
        "--controllers",
        action="store_true",
        help="instead, compare objects after updates and after the controllers have acted on them",
    )
    arguments = parser.parse_args()
    if arguments.share < 1:
        parser.error("--share must be at least 1")
    if arguments.server and not arguments.server.startswith("https://"):
        parser.error("--server must begin with https://")
    # Also a terminated run removes its namespace and its cluster.
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        requests, found = asyncio.run(_differences(arguments))
    except H9sError as error:
        print(f"error: {error.message}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    text, passed = report(found, load_known(), requests=requests, show_known=arguments.show_known)
    print(text)
    return 0 if passed else 1


async def _differences(arguments: argparse.Namespace) -> tuple[int, list[Difference]]:
    """The number of requests, and how their answers differ."""
    kubeconfig, server = arguments.kubeconfig, arguments.server
    if arguments.controllers:
        batches = [load_lives()]
    else:
        openapi = await openapi_of(kubeconfig, server=server)
        batches = [load_cases(), generate_cases(openapi, share=arguments.share)]
    found: list[Difference] = []
    with tempfile.TemporaryDirectory(prefix="h9s-comparison-") as folder:
        async with temporary_cluster(Path(folder, "state"), workers=1, gateways=True) as running:
            if arguments.controllers:
                await _add_pool(running.cluster.layout)
            for cases in batches:
                namespace = f"compare-{uuid.uuid4().hex[:8]}"
                theirs = await answers_of(kubeconfig, cases, namespace, server=server)
                ours = await answers_of(running.cluster.layout.kubeconfig, cases, namespace)
                for compared in zip(cases, theirs, ours, strict=True):
                    found += compare(*compared)
    return sum(map(len, batches)), found


async def _add_pool(layout: Layout) -> None:
    """Only with a pool does h9s choose addresses for load balancers."""
    async with open_client(layout) as client:
        network = await client.get(ClusterNetwork, cluster_network.NAME)
        network.spec.load_balancer_addresses.append(POOL)
        network.metadata.resource_version = ""
        await client.update(network)


if __name__ == "__main__":
    sys.exit(main())
