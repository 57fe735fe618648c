"""What priority a pod gets, and that what earlier versions accepted still is."""

import pytest

from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api.access.confinement import CONFINED
from h9s.api.scheduling.priorities import CRITICAL, NEVER, PREEMPT_LOWER
from h9s.api.workloads import pods
from h9s.apiserver.admission.priority import system_class
from h9s.apiserver.system_objects.bootstrap import create_permanent_objects
from h9s.client.operations import create, delete, update
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.metadata import meta, namespace
from tests.unit.api.sample_objects import complete
from tests.unit.apiserver.support import Cluster, virtual

CONTAINERS = "containers: [{name: c, image: i}]"
SYSTEM = "system-cluster-critical"


def pod_with_spec(spec="", where="default"):
    return complete(
        f"{{kind: Pod, metadata: {{name: a, namespace: {where}}}, spec: {{{CONTAINERS}, {spec}}}}}"
    )


def default_class(name, value):
    return PriorityClass(metadata=meta(name), value=value, global_default=True)


async def with_classes():
    cluster, team = await Cluster.with_default_namespace(), namespace("team")
    team.metadata.labels[CONFINED] = "true"
    polite = PriorityClass(metadata=meta("polite"), value=50, preemption_policy=NEVER)
    await cluster.commit(
        create(team), create(polite), create(PriorityClass(metadata=meta("high"), value=100))
    )
    return cluster


async def warned(cluster, operation):
    return [each.path for each in (await cluster.send(cluster.request(operation))).warnings]


@pytest.mark.parametrize(
    ("where", "spec", "priority", "policy", "field"),
    [
        ("default", "", 0, PREEMPT_LOWER, ""),
        ("default", "priorityClassName: high", 100, PREEMPT_LOWER, ""),
        ("default", "priorityClassName: high, priority: 100, preemptionPolicy: Never", 100, NEVER, ""),
        ("default", "priorityClassName: high, priority: 7", 100, PREEMPT_LOWER, "priority"),
        (
            "default",
            f"priorityClassName: polite, preemptionPolicy: {PREEMPT_LOWER}",
            50,
            NEVER,
            "preemptionPolicy",
        ),
        ("default", f"priorityClassName: {SYSTEM}", CRITICAL, PREEMPT_LOWER, ""),
        ("default", "priorityClassName: missing", 0, PREEMPT_LOWER, "priorityClassName"),
        ("default", f"priority: 7, preemptionPolicy: {PREEMPT_LOWER}", 7, NEVER, "priority"),
        ("team", "priorityClassName: high", 100, PREEMPT_LOWER, ""),
        ("team", f"priorityClassName: {SYSTEM}", 0, PREEMPT_LOWER, "priorityClassName"),
        ("team", f"priority: {CRITICAL}", 0, PREEMPT_LOWER, "priority"),
        ("team", "priority: -1", -1, NEVER, "priority"),
    ],
)
@virtual
async def test_what_a_pod_gets_and_is_told(where, spec, priority, policy, field):
    cluster, sent = await with_classes(), pod_with_spec(spec, where)
    assert await warned(cluster, create(sent)) == [f"spec.{field}"] * bool(field)
    stored = cluster.get(sent)
    assert (stored.spec.priority, stored.spec.preemption_policy) == (priority, policy)
    assert pods.is_critical(stored) == (priority == CRITICAL)
    assert await cluster.commit(update(sent)) == [stored]
    job = complete(
        f"{{kind: Job, metadata: {{name: a, namespace: {where}}},"
        f" spec: {{template: {{spec: {{{CONTAINERS}, restartPolicy: Never, {spec}}}}}}}}}"
    )
    assert await warned(cluster, create(job)) == [f"spec.template.spec.{field}"] * bool(field)
    assert await warned(cluster, update(cluster.get(job))) == []


@virtual
async def test_the_lowest_default_acts_and_a_pod_keeps_what_it_got():
    cluster = await with_classes()
    assert await warned(cluster, create(default_class("usual", 10))) == []
    assert await warned(cluster, create(default_class("other", 20))) == ["globalDefault"]
    stored = await cluster.commit_one(create(pod_with_spec()))
    assert (stored.spec.priority_class_name, stored.spec.priority) == ("usual", 10)
    await cluster.commit(delete(PriorityClass, "usual"))
    assert await cluster.commit(update(pod_with_spec())) == [stored]
    for change in ("priority: 11", "priorityClassName: high", "preemptionPolicy: Never"):
        with pytest.raises(InvalidError, match="cannot be changed"):
            await cluster.commit(update(pod_with_spec(change)))


@virtual
async def test_an_update_with_an_unknown_policy_is_refused():
    cluster = await with_classes()
    await cluster.commit(create(pod_with_spec()))
    with pytest.raises(InvalidError, match="preemptionPolicy"):
        await cluster.commit(update(pod_with_spec("preemptionPolicy: Other")))


@pytest.mark.parametrize(("default", "priority"), [(10, 0), (-10, -10)])
@virtual
async def test_a_missing_class_gives_no_rank_that_a_quota_of_the_default_class_would_miss(default, priority):
    cluster = await with_classes()
    await cluster.commit(create(default_class("usual", default)))
    assert (
        await cluster.commit_one(create(pod_with_spec("priorityClassName: missing")))
    ).spec.priority == priority


@virtual
async def test_a_pod_that_was_stored_without_a_priority_gets_none_later(monkeypatch):
    cluster, sent = await with_classes(), pod_with_spec("priorityClassName: high")
    with monkeypatch.context() as old_release:
        old_release.setattr("h9s.apiserver.admission.priority.set_priority", lambda *_: None)
        await cluster.commit(create(sent))
    assert not (await cluster.commit_one(update(sent))).spec.HasField("priority")


@virtual
async def test_the_system_classes_exist_and_stay():
    cluster = await with_classes()
    await create_permanent_objects(cluster.store, cluster.committer)
    assert cluster.get(system_class("system-node-critical")).value == 2_000_001_000
    with pytest.raises(ForbiddenError, match="cannot be deleted"):
        await cluster.commit(delete(PriorityClass, SYSTEM))
