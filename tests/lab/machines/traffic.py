"""A pod on every node that serves and calls the others: pod traffic as an application sees it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s._pb import core_pb2, services_pb2
from h9s.client.client import Client
from tests.e2e.support import await_ready_pods, until
from tests.waiting import TIMEOUT_SECONDS, expiring

#: The page fills several packets. A pod keeps calling the addresses in /targets, and notes the results.
_CALLERS = f"""\
kind: DaemonSet
apiVersion: apps/v1
metadata: {{name: caller}}
spec:
  selector: {{matchLabels: {{app: caller}}}}
  template:
    metadata: {{labels: {{app: caller}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: caller
        image: busybox
        imagePullPolicy: Never
        command:
        - sh
        - -c
        - |
          mkdir -p /www; seq 3000 >/www/index.html; httpd -p 80 -h /www
          until [ -e /targets ]; do sleep 2; done
          while sleep 0.5; do
            for target in $(cat /targets); do
              timeout {scaled(5):.0f} wget -qO- "http://$target/" | cmp -s - /www/index.html &&
                echo ok || echo "$target"
            done
          done >/calls
---
kind: Service
apiVersion: v1
metadata: {{name: caller}}
spec: {{selector: {{app: caller}}, ports: [{{port: 80}}]}}
"""
_CALL = f"""for to; do
  timeout {expiring(5)} wget -qO- "http://$to/" | cmp -s - /www/index.html || echo "$to"
done"""


class Callers:
    """The pods, by the names of their nodes. Commands reach them through h1."""

    def __init__(self, lab: BareLaboratory, pods: Iterable[core_pb2.Pod], cluster_ip: str) -> None:
        self._lab = lab
        self.pods = {pod.spec.node_name: pod for pod in pods}
        self._addresses = [*(pod.status.pod_ip for pod in self.pods.values()), cluster_ip]

    @classmethod
    async def start(cls, lab: BareLaboratory, client: Client, *, timeout: float = TIMEOUT_SECONDS) -> Callers:
        """Start one on each host, and wait until they run."""
        await asyncio.to_thread(lab.run, "h1", "howbectl", "apply", "-f", "-", text=_CALLERS)
        pods = await await_ready_pods(client, "app=caller", len(lab.topology.hosts), timeout=timeout)
        service = await client.get(services_pb2.Service, "caller", "default")
        return cls(lab, pods, service.spec.cluster_ip)

    async def await_all_paths(self, *, timeout: float = TIMEOUT_SECONDS) -> None:
        """Wait until each pod reaches all pods, and the Service by its address and its name."""

        async def missing() -> str:
            try:
                failed = await self._in_each("sh", "-c", _CALL, "-", *self._addresses, "caller")
            except MachineError as error:
                return error.message
            return "; ".join(f"from {node} to {said.split()}" for node, said in failed.items() if said)

        await until(missing, "the paths between pods", timeout=timeout)

    async def keep_calling(self) -> None:
        """From now on, let each pod call all pods and the Service twice a second."""
        await self._in_each("sh", "-c", 'echo "$@" >/targets', "-", *self._addresses)

    async def results(self, *, at_least: int) -> list[str]:
        """Wait for so many such calls. Return "ok" for each that was answered in full, and who called whom
        for the others."""
        found: list[str] = []

        async def missing() -> str:
            found[:] = await self._results()
            return "" if len(found) >= at_least else f"{at_least} calls, not {found}"

        await until(missing, "the callers", interval=0.5)
        return found

    async def _results(self) -> list[str]:
        calls = await self._in_each("cat", "/calls")
        return [
            line if line == "ok" else f"from {node} to {line}"
            for node, said in calls.items()
            for line in said.splitlines()
        ]

    async def _in_each(self, *command: str) -> dict[str, str]:
        def run(pod: core_pb2.Pod) -> str:
            return self._lab.run(
                "h1", "howbectl", "exec", pod.metadata.name, "--", *command, timeout=TIMEOUT_SECONDS
            )

        said = await asyncio.gather(*(asyncio.to_thread(run, pod) for pod in self.pods.values()))
        return dict(zip(self.pods, said, strict=True))
