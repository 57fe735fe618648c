"""An apiserver with its store in memory, as a process: `python -m ...memory_apiserver DIR [ADDRESS]`.

Writes `howbectl.yaml` into the folder, says "ready", and serves until it is told to stop.
"""

from __future__ import annotations

import asyncio
import random
import sys
from pathlib import Path

from h9s import pki
from h9s._pb import cluster_pb2
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.secret_encryption import SecretKey
from h9s.apiserver.server import ApiServer
from h9s.apiserver.settings import PkiSettings, ReplicaSettings, Settings, Timings
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.testing.memory_store import MemoryStore


class StoreWithMembers(MemoryStore):
    """Names a replica in its status, as a real store does: kubeconfigs are made from that."""

    api_address = ""

    def status(self) -> cluster_pb2.ClusterStatusResponse:
        status = super().status()
        status.replicas.add(id="r1", api_address=self.api_address, voter=True)
        return status


def main() -> None:
    folder = Path(sys.argv[1])
    address = sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1"
    ca = pki.create_ca("test")
    replica = pki.issue(
        ca,
        common_name="r1",
        organization="h9s:replica",
        dns_names=["h9s-apiserver"],
        ip_addresses=["127.0.0.1"],
        server=True,
    )
    paths = PkiSettings(*(folder / name for name in ("ca.crt", "ca.key", "r1.crt", "r1.key")))
    ca.save(paths.ca, paths.ca_key)
    replica.save(paths.certificate, paths.key)
    settings = Settings(
        cluster_id="test",
        replica_id="r1",
        data_dir=folder,
        api_address=f"{address}:0",
        peer_address="127.0.0.1:1",
        metrics_address="",
        join_address="127.0.0.1:0",
        replicas=(ReplicaSettings("r1", f"{address}:0", "127.0.0.1:1", "127.0.0.1:7403"),),
        pki=paths,
        timings=Timings(),
    )
    clock = SystemClock()
    admin = pki.issue(ca, common_name="admin", organization="h9s:admin")

    async def serve() -> None:
        store = StoreWithMembers(clock=clock)
        server = ApiServer(
            store,
            settings=settings,
            identity=ServerIdentity(Pki.load(paths), settings=paths, clock=clock),
            clock=clock,
            rng=random.Random(),
            secret_keys=[SecretKey("test", bytes(32))],
        )

        def started() -> None:
            store.api_address = f"{address}:{server.api_port}"
            config = ClientConfig(
                servers=(store.api_address,),
                ca=ca.certificate,
                certificate=admin.certificate,
                key=admin.key,
            )
            config.save(folder / "howbectl.yaml")
            print("ready", flush=True)

        await server.run(on_started=started)

    asyncio.run(serve())


if __name__ == "__main__":
    main()
