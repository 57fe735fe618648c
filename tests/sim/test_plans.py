"""What plans say about clusters with one weakness each, and that it then happens."""

from __future__ import annotations

import asyncio

import pytest

from cluster.sim.whole.cluster import simulate
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY
from h9s.api.objects import from_object
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.apiserver.rpc.plans import PlansService
from h9s.client import operations
from h9s.diagnosis.reading import Reader
from h9s.errors import InvalidError, NotFoundError
from h9s.presentation import plans
from tests.sim.planning import (
    NAMES,
    THREE,
    budget,
    by_workload,
    expected_after,
    make,
    said,
    serving,
    text,
    workload,
)

PREFERS_N1 = (
    "affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution:"
    " [{weight: 1, preference: {matchFields: [{key: metadata.name, operator: In, values: [n1]}]}}]}}"
)
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
TOLERATES = "key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute"


def on_cluster(*objects, servers=("server",)):
    def run(story):
        async def whole(cluster):
            await cluster.create(objects)
            await cluster.rest(4)
            await story(cluster)

        simulate(whole, THREE, servers=servers)

    return run


async def apply(cluster, *changes):
    """Returns the plan's outcome, which must come true."""
    before = serving(cluster)
    outcome = (await cluster.admin.plan(changes)).change
    assert serving(cluster) == before
    await cluster.admin.commit(changes)
    await cluster.rest(6)
    assert serving(cluster) == expected_after(before, outcome)
    return outcome


def test_each_way_to_suffer_from_a_lost_machine():
    apart = "{labelSelector: {matchLabels: {app: apart}}, topologyKey: kubernetes.io/hostname}"

    @on_cluster(
        make(
            "v1 PersistentVolumeClaim",
            "data",
            "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}",
        ),
        make("v1 Namespace", "full", namespace=""),
        make("v1 ResourceQuota", "all", "spec: {hard: {pods: '3'}}", "full"),
        workload("web", 3, namespace="full"),
        workload("daemon", kind="DaemonSet"),
        workload("single", pod=PREFERS_N1),
        workload("job", kind="Job", pod=f"{PREFERS_N1}, restartPolicy: Never"),
        workload("bare", kind="Pod", pod=PREFERS_N1),
        workload("ordered", kind="StatefulSet", pod=PREFERS_N1),
        workload(
            "db", pod=f"{PREFERS_N1}, volumes: [{{name: v, persistentVolumeClaim: {{claimName: data}}}}]"
        ),
        workload("slow", pod=f"{PREFERS_N1}, tolerations: [{{{TOLERATES}, tolerationSeconds: 35}}]"),
        workload("stays", pod=f"{PREFERS_N1}, tolerations: [{{{TOLERATES}}}]"),
        workload("selects", pod="nodeSelector: {kubernetes.io/hostname: n1}"),
        workload("pinned", pod="nodeName: n1"),
        workload(
            "apart",
            3,
            pod=f"affinity: {{podAntiAffinity: {{{REQUIRED}: [{apart}]}}}}",
        ),
        workload("never-fitted", cpu="9"),
    )
    async def _(cluster):
        before, plan = serving(cluster), await cluster.admin.plan(any_node=True)
        first, second, _, server = plan.losses
        check_each_workload_of_the_first_node_has_its_finding(first)
        check_the_other_losses_and_the_verdict(plan, second, server)
        await check_the_real_loss_matches_the_plan(cluster, before, first)


def check_each_workload_of_the_first_node_has_its_finding(first):
    assert said(first) == {
        "data": "Outage OnlyCopy",
        **dict.fromkeys(("bare", "ordered", "db", "stays"), "Outage NotReplaced"),
        "selects": "Outage DoesNotFit",
        "pinned": "Outage CannotStart",
        "apart": "Degraded DoesNotFit",
        **dict.fromkeys(("single", "slow", "job"), "Notice Pauses"),
    }
    for words in (
        "volume move -n default data --class replicated",
        "after 35s",
        "runs 2 of 3",
        "anti-affinity preferred",
    ):
        assert words in text(first)
    assert "n1 back" not in text(first)


def check_the_other_losses_and_the_verdict(plan, second, server):
    assert said(second) == {"apart": "Degraded DoesNotFit"}
    assert said(server) == {"": "Outage NoMajority"}
    assert plans.verdict(plan.losses, any_node=True) == "Something would stop without n1 or server."


async def check_the_real_loss_matches_the_plan(cluster, before, first):
    await cluster.power_off("n1")
    await cluster.rest(35)
    assert by_workload(serving(cluster)) == by_workload(expected_after(before, first))
    assert sum(pod.metadata.labels["app"] == "pinned" for pod in cluster.objects(Pod)) == 1


def test_the_majority_counts_servers_that_are_away_already():
    @on_cluster(workload("web", 3), servers=NAMES)
    async def _(cluster):
        losses = (await cluster.admin.plan(any_node=True)).losses
        assert plans.verdict(losses, any_node=True) == "The cluster survives the loss of any one machine."
        assert plans.headline(losses[0]) == "Without n1: 2 of 3 servers, a majority; pods: 1 lost, 1 to start"
        (both,) = (await cluster.admin.plan(without_nodes=["n1", "n2"])).losses
        assert said(both) == {"": "Outage NoMajority", "web": "Degraded NotReplaced"}
        with pytest.raises(NotFoundError, match="n4"):
            await cluster.admin.plan(without_nodes=["n4"])
        await cluster.power_off("n3")
        await cluster.rest(12)
        losses = (await cluster.admin.plan(any_node=True)).losses
        assert [each.voters_left for each in losses] == [1, 1, 2]
        assert "Bring n3 back." in text(losses[0])
        assert said(losses[2]) == {}


def test_changes_meet_the_admission_of_pods_also_by_rules_that_come_with_them():
    limits = "spec: {limits: [{type: Container, defaultRequest: {memory: 20Gi}}]}"
    secret = "volumes: [{name: v, secret: {secretName: %s}}]"

    @on_cluster(workload("never-fitted", cpu="9"), make("v1 Secret", "old"))
    async def _(cluster):
        new = (
            *(make("v1 Namespace", name, namespace="") for name in ("counted", "limited")),
            make("v1 ResourceQuota", "all", "spec: {hard: {pods: '2'}}", "counted"),
            make("v1 LimitRange", "all", limits, "limited"),
            make("v1 Secret", "new"),
            workload("counted", 3, namespace="counted"),
            workload("limited", namespace="limited"),
            workload("no-account", pod="serviceAccountName: nobody"),
            *(workload(name, pod=secret % name) for name in ("old", "new", "missing")),
        )
        outcome = (await cluster.admin.plan(map(operations.create, new))).change
        assert said(outcome) == {
            "counted": "Degraded Refused",
            "limited": "Outage DoesNotFit",
            "no-account": "Outage Refused",
            "missing": "Outage CannotStart",
        }
        assert "there is no Secret missing" in text(outcome)
        await cluster.admin.commit(list(map(operations.create, new)))
        await cluster.rest(6)
        assert sorted(name for name, _ in serving(cluster).elements()) == ["counted", "counted", "new", "old"]


def test_rollouts_preemption_and_deletions():
    recreate = "strategy: {type: Recreate}"

    @on_cluster(
        workload("web", 3, "1500m"), workload("db", spec=recreate), workload("ordered", 2, kind="StatefulSet")
    )
    async def _(cluster):
        outcome = await apply(cluster, operations.update(workload("db", spec=recreate, image="app:2")))
        assert (said(outcome), [each.fate for each in outcome.pods]) == (
            {"db": "Notice Pauses"},
            ["Ends", "Starts"],
        )
        outcome = await apply(
            cluster, operations.update(workload("ordered", 2, kind="StatefulSet", image="app:2"))
        )
        assert (said(outcome), len(outcome.pods)) == ({}, 4)
        stuck = (
            await cluster.admin.plan([operations.update(workload("web", 3, "1500m", image="app:2"))])
        ).change
        assert said(stuck) == {"web": "Degraded DoesNotFit"}
        assert "does not get all its new pods" in text(stuck)
        high = make("scheduling.k8s.io/v1 PriorityClass", "high", "value: 10", "")
        outcome = await apply(
            cluster, *map(operations.create, (high, workload("vip", 1, "1", pod="priorityClassName: high")))
        )
        assert [each.fate for each in outcome.pods] == ["Starts", "Preempted", "Pending"]
        outcome = await apply(cluster, operations.delete(workload("vip")))
        assert said(outcome) == {"vip": "Notice Stops"}


def test_a_drain_waits_for_budgets_and_names_those_that_never_give_way():
    @on_cluster(
        workload("web", 6),
        budget("web", "maxUnavailable: 1"),
        workload("db", pod=PREFERS_N1),
        budget("db", "minAvailable: 1"),
    )
    async def _(cluster):
        node = await cluster.admin.get(Node, "n1")
        node.spec.unschedulable = True
        there = [pod for pod in cluster.objects(Pod) if pod.spec.node_name == "n1"]
        outcome = (await cluster.admin.plan([operations.update(node), *map(operations.evict, there)])).change
        assert [(name[:3], what) for name, what in said(outcome).items()] == [("db-", "Degraded Blocked")]
        assert expected_after(serving(cluster), outcome) == {
            ("db", "n1"): 1,
            ("web", "n2"): 3,
            ("web", "n3"): 3,
        }


def test_a_change_after_which_no_rest_would_come_is_named():
    @on_cluster(workload("pinned", pod="nodeName: n1"))
    async def _(cluster):
        node = await cluster.admin.get(Node, "n1")
        node.spec.taints.add(key="out", effect="NoExecute")
        assert "evicted as soon as" in text((await cluster.admin.plan([operations.update(node)])).change)


def test_a_change_of_what_a_workload_follows_replaces_its_pods():
    sources = "volumes: [{name: v, projected: {sources: [{configMap: {name: a}}, {secret: {name: a}}]}}]"
    web = workload("web", pod=sources)
    web.metadata.annotations["h9s.io/rollout-on-change"] = "true"

    @on_cluster(make("v1 ConfigMap", "a"), make("v1 Secret", "a"), web)
    async def _(cluster):
        for kind in ("v1 ConfigMap", "v1 Secret"):
            for data, fates in (("", []), ("data: {a: YQ==}", ["Ends", "Starts"])):
                tried = await cluster.admin.commit([operations.update(make(kind, "a", data))], dry_run=True)
                (checked := from_object(tried.objects[0])).metadata.resource_version = ""
                assert [
                    each.fate for each in (await apply(cluster, operations.update(checked))).pods
                ] == fates


async def planned(cluster, verb, *objects):
    return (await cluster.admin.plan(map(verb, objects))).change


def test_a_template_whose_pods_fail_does_no_better_in_a_plan():
    @on_cluster(workload("web", 3), workload("daemon", kind="DaemonSet"))
    async def _(cluster):
        for each in cluster.runtimes.values():
            each.missing_images.add("app:2")
        bad = workload("web", 3, image="app:2"), workload("daemon", kind="DaemonSet", image="app:2")
        await cluster.admin.commit(list(map(operations.update, bad)))
        await asyncio.sleep(6)
        for loss in (await cluster.admin.plan(any_node=True)).losses[:3]:
            assert (said(loss), [each for each in loss.pods if each.fate == "Ends"]) == ({}, [])
        assert said(await planned(cluster, operations.update, bad[0])) == {"web": "Degraded Blocked"}
        assert said(await planned(cluster, operations.update, workload("web", 3))) == {}


def test_a_change_that_reaches_no_pod_or_no_node_is_named():
    @on_cluster(workload("web"), workload("daemon", kind="DaemonSet"))
    async def _(cluster):
        paused = workload("web", image="app:2", spec="paused: true")
        nowhere = workload("daemon", kind="DaemonSet", pod="nodeSelector: {typo: x}")
        outcome = await planned(cluster, operations.update, paused, nowhere)
        assert said(outcome) == {"web": "Notice Blocked", "daemon": "Outage NotReplaced"}
        outcome = await planned(cluster, operations.create, workload("bare", kind="Pod", pod="nodeName: n4"))
        assert said(outcome) == {"bare": "Outage CannotStart"}
        with pytest.raises(InvalidError, match="cannot delete a namespace"):
            await planned(cluster, operations.delete, make("v1 Namespace", "shop", namespace=""))
        await cluster.power_off("n3")
        await cluster.rest(12)
        outcome = await apply(cluster, operations.update(workload("daemon", kind="DaemonSet", image="app:2")))
        assert said(outcome) == {"daemon": "Degraded Blocked"}


def test_what_running_pods_need_to_start_again_is_missed():
    size = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
    needed = make("v1 ConfigMap", "a", "data: {k: v}"), make("v1 PersistentVolumeClaim", "a", size)

    @on_cluster(
        *needed,
        workload("web", pod="volumes: [{name: v, configMap: {name: a, items: [{key: k, path: k}]}}]"),
        workload("db", pod="volumes: [{name: v, persistentVolumeClaim: {claimName: a}}]"),
    )
    async def _(cluster):
        outcome = await planned(cluster, operations.delete, *needed)
        assert said(outcome) == dict.fromkeys(("web", "db"), "Degraded CannotStart")
        assert "has no key k" in text(await planned(cluster, operations.update, make("v1 ConfigMap", "a")))
        assert said(await planned(cluster, operations.update, *needed[:1])) == {}


def test_jobs_and_the_next_runs_of_cron_jobs():
    def job(name, pod, spec=""):
        return workload(name, kind="Job", pod=f"restartPolicy: Never, {pod}", spec=spec)

    def cron_job(name, node, schedule="@yearly"):
        made = make("batch/v1 CronJob", name, f"spec: {{schedule: '{schedule}'}}")
        made.spec.job_template.spec.CopyFrom(
            job(name, f"nodeSelector: {{kubernetes.io/hostname: {node}}}").spec
        )
        return made

    @on_cluster(
        workload("slow", 3, pod=f"tolerations: [{{{TOLERATES}, tolerationSeconds: 300}}]"),
        job("patient", PREFERS_N1, "podReplacementPolicy: Failed"),
        job("timed", PREFERS_N1.replace("n1", "n2"), "activeDeadlineSeconds: 200"),
        cron_job("backup", "n3"),
        cron_job("never-fitted", "n4"),
        often := cron_job("often", "n1", "* * * * *"),
    )
    async def _(cluster):
        first, second, third, _ = (await cluster.admin.plan(any_node=True)).losses
        assert "podReplacementPolicy" in text(first)
        assert (said(second), said(third)) == ({"timed": "Notice Pauses"}, {"backup": "Degraded DoesNotFit"})
        outcome = await planned(cluster, operations.create, cron_job("new", "n4"))
        assert said(outcome) == {"new": "Degraded DoesNotFit"}
        while "often" not in by_workload(serving(cluster)):
            await asyncio.sleep(1)
        assert list(said(await planned(cluster, operations.delete, often)).values()) == ["Notice Stops"]


def test_a_drain_names_the_volume_that_keeps_a_pod_from_leaving():
    claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
    volumes = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"

    @on_cluster(
        make("v1 PersistentVolumeClaim", "data", claim), workload("db", pod=f"{PREFERS_N1}, {volumes}")
    )
    async def _(cluster):
        node = await cluster.admin.get(Node, "n1")
        node.spec.unschedulable = True
        plan = await cluster.admin.plan(
            [operations.update(node), *map(operations.evict, cluster.objects(Pod))]
        )
        assert "howbectl volume move" in text(plan.change)


def service(name, app, port=80):
    return make("v1 Service", name, f"spec: {{selector: {{app: {app}}}, ports: [{{port: {port}}}]}}")


def test_a_change_that_cuts_traffic_off_is_an_outage():
    backend = "spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}"
    front = make("networking.k8s.io/v1 Ingress", "front", backend)

    @on_cluster(workload("web"), workload("idle", 0), service("web", "web"), service("never", "none"), front)
    async def _(cluster):
        async def after(change):
            return said((await cluster.admin.plan([change])).change)

        assert await after(operations.update(service("web", "wbe"))) == {"web": "Outage NoEndpoints"}
        assert await after(operations.update(service("web", "idle"))) == {"web": "Outage NoEndpoints"}
        assert await after(operations.update(service("web", "web", 81))) == {"front": "Outage NoEndpoints"}
        for spec in ("ports: [{port: 80, protocol: UDP}]", "type: ExternalName, externalName: web.example"):
            unusable = make("v1 Service", "web", f"spec: {{{spec}}}")
            assert await after(operations.update(unusable)) == {"front": "Outage NoEndpoints"}
        assert await after(operations.delete(service("web", "web"))) == {"front": "Outage NoEndpoints"}
        assert await after(operations.create(service("new", "wbe"))) == {"new": "Notice NoEndpoints"}
        assert await after(operations.update(workload("web", 0))) == {"web": "Notice Stops"}
        assert await after(operations.update(workload("web", image="app:2"))) == {}


def test_a_new_ingress_that_nobody_would_serve_is_a_finding():
    backend = "spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}"
    front = operations.create(make("networking.k8s.io/v1 Ingress", "front", backend))
    other = make("networking.k8s.io/v1 IngressClass", "other", "spec: {controller: a.io/b}", namespace="")

    @on_cluster(workload("web"), service("web", "web"))
    async def _(cluster):
        change = (await cluster.admin.plan([front])).change
        assert said(change) == {"front": "Degraded Blocked"}
        assert "--ingress" in text(change)
        assert said((await cluster.admin.plan([front, operations.create(other)])).change) == {}
        node = await cluster.admin.get(Node, "n1")
        node.status.conditions.add(type=INGRESS_CONTROLLER_READY, status="True")
        await cluster.admin.update_status(node)
        assert said((await cluster.admin.plan([front])).change) == {}


def test_the_service_of_a_job_that_has_ended_is_no_finding():
    task = workload("task", kind="Job", pod="restartPolicy: Never")
    task.spec.template.metadata.labels[STACK_LABEL] = "shop"

    @on_cluster()
    async def _(cluster):
        plan = await cluster.admin.plan([operations.create(task), operations.create(service("task", "task"))])
        assert said(plan.change) == {}


def test_a_rollout_without_room_is_told_what_helps_by_plan_and_why():
    @on_cluster(workload("web", 3, "1500m"))
    async def _(cluster):
        larger = await cluster.admin.plan([operations.update(workload("web", 3, "2500m"))])
        assert "from 2500m" in text(larger.change)
        only_n1 = workload("web", 3, "1500m", pod="nodeSelector: {kubernetes.io/hostname: n1}")
        assert "maxUnavailable" not in text((await cluster.admin.plan([operations.update(only_n1)])).change)
        assert "maxUnavailable" in text(await apply(cluster, operations.update(workload("web", 3, "1600m"))))
        (verdict,) = await Reader(cluster.admin).diagnose(cluster.objects(Deployment))
        assert verdict.next_step.startswith("let an old pod stop first")
        patient = workload("web", 3, "1600m", spec="strategy: {rollingUpdate: {maxUnavailable: 1}}")
        assert said(await apply(cluster, operations.update(patient))) == {}


def test_a_plan_explains_the_new_template_and_blames_no_machine_for_old_faults():
    missing = "volumes: [{name: v, configMap: {name: missing}}]"

    @on_cluster(workload("big", 4, "2200m"), workload("broken", pod=f"{PREFERS_N1}, {missing}"))
    async def _(cluster):
        change = (await cluster.admin.plan([operations.update(workload("big", 4, "1900m"))])).change
        assert "1900m requested" in text(change)
        await cluster.power_off("n3")
        await cluster.rest(12)
        plan = await cluster.admin.plan(without_nodes=["n1"])
        assert said(plan.losses[0]) == {}
        assert "Already not ready, and treated as lost in every case: n3." in plan.notes


def test_one_user_has_four_plans_under_way_at_most(monkeypatch):
    make_plan, under_way, counts = PlansService._make, [], []

    async def slowly(*arguments):
        under_way.append(arguments)
        counts.append(len(under_way))
        await asyncio.sleep(1)
        under_way.pop()
        return await make_plan(*arguments)

    monkeypatch.setattr(PlansService, "_make", slowly)

    @on_cluster()
    async def _(cluster):
        await asyncio.gather(*(cluster.admin.plan(any_node=True) for _ in range(6)))

    assert (len(counts), max(counts)) == (6, 4)
