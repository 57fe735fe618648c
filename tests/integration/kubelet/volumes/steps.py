"""What the tests of volumes do with a pod, on every runtime that can make mounts."""

from __future__ import annotations

from h9s._pb import api_pb2, core_pb2
from h9s.api.kinds import kind_of
from h9s.api.manifests.codec import load_manifests
from h9s.api.workloads import pods
from h9s.errors import UnavailableError
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import outcome
from tests.waiting import until

CONTAINER = f"name: main, image: '{IMAGE}', command: [sleep, '1000']"


def pod_manifest(name, spec, *, metadata=""):
    """`spec`: what is in the pod's spec beside its node."""
    return f"""
apiVersion: v1
kind: Pod
metadata: {{ name: {name}, {metadata} }}
spec:
  nodeName: n1
  terminationGracePeriodSeconds: 0
{spec}
"""


async def create(live, text):
    """Everything in the text."""
    for obj in load_manifests(text):
        if kind_of(obj).namespaced:
            obj.metadata.namespace = "default"
        await live.client.create(obj)


async def run(live, name, spec, **fields):
    await create(live, pod_manifest(name, spec, **fields))
    return await live.until_pod(name, pods.is_ready)


async def remove(live, name):
    """Delete the pod, and wait until nothing is kept for it."""
    pod = await live.pod(name)
    await live.client.delete(core_pb2.Pod, name)

    async def gone():
        return not (live.folder / "data" / "volumes" / pod.metadata.uid).exists()

    await until(gone)


async def shell(live, pod, script, *, container="main"):
    """(stdout, stderr, exit code) of a script in a container."""
    start = api_pb2.ExecRequest.Start(
        namespace="default", pod=pod, container=container, command=["sh", "-c", script]
    )
    call = await live.client.exec(start)
    return await outcome(call)


async def sh(live, pod, script):
    out, err, code = await shell(live, pod, script)
    assert code == 0, (out, err)
    return out.decode()


async def until_shell(live, pod, script, wanted):
    async def look():
        try:
            return await sh(live, pod, script) == wanted
        except UnavailableError:
            # The howbelet has just been started.
            return False

    await until(look)


async def until_event(live, name, reason):
    """The messages of the pod's events of that reason, once there are any."""

    async def told():
        events = (await live.client.list(core_pb2.Event, "default")).items
        return [one.message for one in events if (one.involved_object.name, one.reason) == (name, reason)]

    return await until(told)
