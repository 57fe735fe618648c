"""Servers get the label of the control plane, and no pod loses its node by that."""

import asyncio

import pytest

from h9s._pb.api_pb2 import CommitRequest
from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s._pb.core_pb2 import Event, Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.cluster.components import CONTROL_PLANE_LABEL as LABEL
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.apiserver.nodes.server_labels import keep_server_labels
from h9s.client.operations import create, delete, update
from h9s.clock import SystemClock
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_NODE, Identity
from tests.unit.apiserver.allocations import stored
from tests.unit.apiserver.support import ADMIN, Cluster, virtual


def server(name: str, **labels: str) -> Node:
    return Node(metadata=ObjectMeta(name=name, labels={SERVER_LABEL: "true", **labels}))


def set_replicas(cluster: Cluster, host: str = "192.0.2.1") -> None:
    replicas = [Replica(id=name, api_address=f"{host}:7400") for name in ("m1", "m2")]
    cluster.store.status = lambda: ClusterStatusResponse(replicas=replicas)  # type: ignore[method-assign]


def labels(cluster: Cluster) -> dict[str, str | None]:
    return {
        each.metadata.name: each.metadata.labels.get(LABEL) for each in stored(cluster.store.view(), Node)
    }


def daemon_set(operator: str, *values: str) -> DaemonSet:
    made = DaemonSet(metadata=ObjectMeta(name="d", namespace="default"))
    made.spec.selector.match_labels["a"] = made.spec.template.metadata.labels["a"] = "b"
    spec = made.spec.template.spec
    spec.containers.add(name="c", image="i:1")
    terms = (
        spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.node_selector_terms
    )
    terms.add().match_expressions.add(key=LABEL, operator=operator, values=values)
    return made


@virtual
async def test_a_server_has_it_from_the_start_and_a_worker_cannot_claim_it():
    cluster = await Cluster.with_default_namespace()
    set_replicas(cluster)
    for name in ("m1", "w"):
        await cluster.commit(create(server(name)), caller=Identity(name, ROLE_NODE))
    with pytest.raises(ForbiddenError, match="may not change its labels"):
        await cluster.commit(update(server("w", **{LABEL: "true"})), caller=Identity("w", ROLE_NODE))
    set_replicas(cluster, "127.0.0.1")
    await cluster.commit(create(server("n1")), create(Node(metadata=ObjectMeta(name="n2"))))
    assert labels(cluster) == {"m1": "true", "w": None, "n1": "true", "n2": None}


@pytest.mark.parametrize("avoiding", [daemon_set("DoesNotExist"), daemon_set("NotIn", "true")])
@virtual
async def test_an_older_server_gets_it_when_no_workload_avoids_it(avoiding):
    cluster = await Cluster.with_default_namespace()
    await cluster.commit(*map(create, (server("m1"), server("m2", **{LABEL: ""}), server("w"), avoiding)))
    set_replicas(cluster)
    revision = cluster.store.revision
    task = asyncio.create_task(keep_server_labels(cluster.store, cluster.committer, SystemClock()))
    await asyncio.sleep(100)
    (event,) = stored(cluster.store.view(), Event)
    assert (labels(cluster)["m1"], cluster.store.revision) == (None, revision + 1)
    assert "because daemonset/d in default could not run here" in event.message

    other = daemon_set("DoesNotExist")
    other.metadata.name = "other"
    await cluster.commit(update(daemon_set("Exists")), create(other))
    await asyncio.sleep(30)
    assert "daemonset/other" in cluster.get(event).message
    await cluster.commit(delete(other))
    await asyncio.sleep(30)
    assert labels(cluster) == {"m1": "true", "m2": "", "w": None}
    task.cancel()


@pytest.mark.parametrize(
    ("term", "selected", "warnings"),
    [
        (["Exists"], "true", 0),
        (["In", "", "true"], "true", 0),
        (["NotIn", ""], "true", 1),
        (["Exists"], "", 1),
    ],
)
@virtual
async def test_the_value_of_other_clusters_gets_a_warning(term, selected, warnings):
    cluster, workload = await Cluster.with_default_namespace(), daemon_set(*term)
    workload.spec.template.spec.node_selector[LABEL] = selected
    answer = await cluster.committer.commit(CommitRequest(operations=[create(workload)]), ADMIN, timeout=5)
    assert sum('with the value "true"' in each.message for each in answer.warnings) == warnings
