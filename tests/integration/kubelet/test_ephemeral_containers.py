"""Ephemeral containers, with real containers."""

from __future__ import annotations

import pytest

from h9s._pb import api_pb2, config_pb2, core_pb2, meta_pb2
from h9s.api.workloads import pods
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import outcome, pod_on_n1

pytestmark = pytest.mark.asyncio(loop_scope="module")


def is_in(state):
    return lambda pod: any(each.state.HasField(state) for each in pod.status.ephemeral_container_statuses)


async def test_a_pod_is_debugged_through_a_restart_of_its_howbelet(live):
    pod, has_input = await run_a_pod_with_a_debug_container(live)
    started = await check_the_debug_container_sees_the_pods_processes(live)
    await restart_the_howbelet(live)
    await check_attach_gets_the_output_and_the_exit_code(live, has_input)
    await check_only_the_debug_container_has_ended(live, pod, started)


async def run_a_pod_with_a_debug_container(live):
    metadata = meta_pb2.ObjectMeta(name="debugging", namespace="default")
    await live.client.create(config_pb2.Secret(metadata=metadata, data={"WORD": b"hello"}))
    pod = await live.run(
        pod_on_n1("app", core_pb2.Container(name="main", image=IMAGE, command=["sleep", "4711"]))
    )
    pod.metadata.resource_version = ""
    has_input = live.runtime == "docker"
    wait = "read line" if has_input else "until [ -e go ]; do sleep 0.1; done"
    pod.spec.ephemeral_containers.add(
        name="debug",
        image=IMAGE,
        command=["sh", "-c", f"{wait}; echo $WORD; exit 3"],
        stdin=has_input,
        target_container_name="main",
    ).env_from.add().secret_ref.name = "debugging"
    await live.client.update(pod)
    return pod, has_input


async def check_the_debug_container_sees_the_pods_processes(live):
    (started,) = (await live.until_pod("app", is_in("running"))).status.ephemeral_container_statuses
    processes, _, _ = await live.exec("app", "sh", "-c", "cat /proc/[0-9]*/cmdline", container="debug")
    assert b"sleep\x004711" in processes
    return started


async def restart_the_howbelet(live):
    await live.kill()
    await live.start()
    # When a new pod runs, the new howbelet knows all pods.
    await live.run(
        pod_on_n1("later", core_pb2.Container(name="main", image=IMAGE, command=["sleep", "4711"]))
    )


async def check_attach_gets_the_output_and_the_exit_code(live, has_input):
    call = await live.client.attach(
        api_pb2.ExecRequest.Start(
            namespace="default", pod="app", container="debug", stdin=has_input, logs=True
        )
    )
    if has_input:
        await call.write(api_pb2.ExecRequest(stdin=b"go\n"))
    else:
        await live.exec("app", "touch", "go", container="debug")
    assert await outcome(call) == (b"hello\n", b"", 3)


async def check_only_the_debug_container_has_ended(live, pod, started):
    after = await live.until_pod("app", is_in("terminated"))
    (ended,) = after.status.ephemeral_container_statuses
    assert (ended.container_id, ended.state.terminated.exit_code) == (started.container_id, 3)
    assert await live.logs("app", container="debug") == b"hello\n"
    assert pods.is_ready(after)
    assert after.status.container_statuses[0].container_id == pod.status.container_statuses[0].container_id
