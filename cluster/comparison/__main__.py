"""Sends the same requests to a Kubernetes apiserver and to a temporary h9s, and compares the answers.

It stores objects only in a new namespace, and deletes that at the end. Exit code 1: a difference is not in
cluster/comparison/known_differences.yaml. Exit code 2: it could not compare.
"""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
import tempfile
import uuid
from pathlib import Path

from cluster.comparison.cases import Case, load_cases
from cluster.comparison.differences import Difference, compare, load_known, report
from cluster.comparison.servers import answers_of
from h9s.errors import H9sError
from h9s.local.temporary import temporary_cluster


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(prog="scripts/compare-with-kubernetes", description=__doc__)
    parser.add_argument("kubeconfig", type=Path, help="an administrator's, with a token or a certificate")
    parser.add_argument("--server", default="", metavar="https://HOST:PORT", help="default: the kubeconfig's")
    parser.add_argument("--show-known", action="store_true", help="also list each known difference")
    arguments = parser.parse_args()
    if arguments.server and not arguments.server.startswith("https://"):
        parser.error("--server must begin with https://")
    # Also a terminated run removes its namespace and its cluster.
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    cases = load_cases()
    try:
        found = asyncio.run(_differences(cases, arguments.kubeconfig, arguments.server))
    except H9sError as error:
        print(f"error: {error.message}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    text, passed = report(found, load_known(), requests=len(cases), show_known=arguments.show_known)
    print(text)
    return 0 if passed else 1


async def _differences(cases: list[Case], kubeconfig: Path, server: str) -> list[Difference]:
    namespace = f"compare-{uuid.uuid4().hex[:8]}"
    theirs = await answers_of(kubeconfig, cases, namespace, server=server)
    with tempfile.TemporaryDirectory(prefix="h9s-comparison-") as folder:
        async with temporary_cluster(Path(folder, "state"), workers=1, gateways=True) as running:
            ours = await answers_of(running.cluster.layout.kubeconfig, cases, namespace)
    return [each for compared in zip(cases, theirs, ours, strict=True) for each in compare(*compared)]


if __name__ == "__main__":
    sys.exit(main())
