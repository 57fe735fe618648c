"""Work that ends, and machines that are serviced, on a cluster of plain processes."""

from __future__ import annotations

from pathlib import Path

from h9s._pb import core_pb2
from h9s.local_cluster.manager import LocalCluster
from tests.e2e.support import Howbectl, await_ready_pods, client_of, pods_of, until


async def test_an_indexed_job_works_every_index_once(
    cluster: LocalCluster, howbectl: Howbectl, examples: Path
):
    manifest = str(examples / "job.yaml")
    await howbectl.ok("apply", "-f", manifest)
    try:
        await howbectl.wait_for("condition=Complete", "job/squares")
        async with client_of(cluster) as client:
            pods = await pods_of(client, "job-name=squares")
        results = [int(await howbectl.ok("logs", pod.metadata.name)) for pod in pods]
        assert sorted(results) == [0, 1, 4, 9, 16]
        assert "5/5" in await howbectl.ok("get", "jobs")
    finally:
        await howbectl.ok("delete", "-f", manifest)
    async with client_of(cluster) as client:

        async def left() -> str:
            return ", ".join(pod.metadata.name for pod in await pods_of(client, "job-name=squares"))

        await until(left, "the end of the Job's pods")


async def test_a_node_is_drained_as_its_budget_allows_and_what_runs_is_measured(
    cluster: LocalCluster, howbectl: Howbectl, examples: Path
):
    manifest = str(examples / "autoscaler.yaml")
    await howbectl.ok("scale", "deployment", "hello", "--replicas=3")
    async with client_of(cluster) as client:
        await await_ready_pods(client, "app=hello", 3)
        await howbectl.ok("apply", "-f", manifest)
        try:
            await howbectl.ok("drain", "n1", "--force")
            at_n1 = await client.list(core_pb2.Pod, field_selector="spec.nodeName=n1")
            assert not at_n1.items
            pods = await pods_of(client, "app=hello")
            assert {pod.spec.node_name for pod in pods if pod.status.phase == "Running"} == {"n2"}

            async def unmeasured() -> str:
                table = await howbectl.run("top", "pods", "-l", "app=hello", "--no-headers")
                return "" if len(table.out.splitlines()) >= 2 else f"more than {table}"

            await until(unmeasured, "measurements of the pods")
            assert "n1" in await howbectl.ok("top", "nodes")
        finally:
            await howbectl.ok("uncordon", "n1")
            await howbectl.ok("delete", "-f", manifest)
