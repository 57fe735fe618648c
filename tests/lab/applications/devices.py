"""A pod with a device moves to the machine that has another one; a pod whose NFS volume fails says why."""

from __future__ import annotations

import os
import stat

from h9s._pb import core_pb2
from h9s.api.workloads import pods
from tests.e2e.support import until
from tests.lab.outage import Outage

NAMESPACE = "devices"
SPARE = "h4"
MANIFESTS = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: meter, namespace: devices}
spec:
  selector: {matchLabels: {app: meter}}
  template:
    metadata: {labels: {app: meter}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: reader
        image: busybox:1.28
        command: [sh, -c, 'head -c 1 $H9S_DEVICE_SERIAL && exec sleep 3600']
        resources:
          limits: {h9s.io/serial: 1}
---
apiVersion: v1
kind: Pod
metadata: {name: files, namespace: devices}
spec:
  nodeName: h1
  containers: [{name: main, image: "busybox:1.28", volumeMounts: [{name: files, mountPath: /files}]}]
  volumes: [{name: files, nfs: {server: 127.0.0.1, path: /not-exported}}]
"""


async def scenario(outage: Outage) -> None:
    client, howbectl = outage.client, outage.howbectl
    lost, spare = (outage.lab.layout.devices_dir(host) / "ttyUSB0" for host in (outage.victim, SPARE))

    async def reader_on(host: str) -> str:
        async def missing() -> str:
            listed = (await client.list(core_pb2.Pod, NAMESPACE)).items
            found[:] = [
                pod.metadata.name for pod in listed if pod.spec.node_name == host and pods.is_ready(pod)
            ]
            return "" if found else "a ready pod"

        found: list[str] = []
        await until(missing, f"the reader on {host}")
        return found[0]

    async def told(reason: str, text: str) -> None:
        async def missing() -> str:
            events = (await client.list(core_pb2.Event, NAMESPACE)).items
            messages = [event.message for event in events if event.reason == reason]
            return "" if any(text in message for message in messages) else f"{text} in {messages}"

        await until(missing, f"the event {reason}")

    for device in (lost, spare):
        device.parent.mkdir(exist_ok=True)
    try:
        os.mknod(lost, stat.S_IFCHR | 0o600, os.stat("/dev/zero").st_rdev)
        await howbectl.ok("create", "namespace", NAMESPACE)
        await howbectl.ok("apply", "-f", "-", stdin=MANIFESTS)
        await reader_on(outage.victim)
        await told("FailedMount", "volume 'files': cannot mount 127.0.0.1:/not-exported")
        os.mknod(spare, stat.S_IFCHR | 0o600, os.stat("/dev/zero").st_rdev)
        await outage.lost()
        name = await reader_on(SPARE)
        await howbectl.ok("exec", "-n", NAMESPACE, name, "--", "test", "-c", str(spare))
        await outage.over()
        spare.unlink()
        await told("DeviceUnplugged", str(spare))
        assert await reader_on(SPARE) == name
    finally:
        for device in (lost, spare):
            device.unlink(missing_ok=True)
    await howbectl.ok("delete", "namespace", NAMESPACE, "--wait=false")
