from __future__ import annotations

from h9s._pb import apps_pb2
from h9s.api.objects import new_controller_ref
from tests.builders.pods import reported_pod
from tests.builders.workloads import daemon_set, stateful_set
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def values(text: str) -> dict[str, str]:
    pairs = (line.partition(":") for line in text.splitlines())
    return {key.strip(): value.strip() for key, _, value in pairs}


def test_a_stateful_set_shows_its_revisions_pods_and_claims(cluster: FakeCluster, howbectl: Howbectl) -> None:
    db = stateful_set()
    db.status.update_revision, db.status.updated_replicas = "db-r2", 1
    claim = db.spec.volume_claim_templates.add()
    claim.metadata.name = "data"
    claim.spec.access_modes.append("ReadWriteOnce")
    claim.spec.resources.requests["storage"] = "1Gi"
    db.spec.persistent_volume_claim_retention_policy.when_scaled = "Delete"
    cluster.put(db)
    member = reported_pod("db-0", labels={"app": "db"})
    member.metadata.owner_references.append(new_controller_ref(db))
    cluster.put(member)
    cluster.put(reported_pod("stranger", labels={"app": "db"}))
    shown = values(howbectl("describe sts db").stdout)
    assert shown["Replicas"] == "3 desired | 3 total"
    assert shown["Current Revision"] == "db-r1 (3 pods)"
    assert shown["Update Revision"] == "db-r2 (1 pods)"
    assert shown["Update Strategy"] == "RollingUpdate, partition 0"
    assert shown["Pods"].startswith("1 Running")
    assert (shown["StorageClass"], shown["Capacity"]) == ("<default>", "1Gi")
    assert shown["Claim Retention"] == "Retain when deleted, Delete when scaled down"


def test_a_daemon_set_shows_its_number_of_nodes(cluster: FakeCluster, howbectl: Howbectl) -> None:
    agent = daemon_set()
    agent.status.number_misscheduled = 1
    cluster.put(agent)
    shown = values(howbectl("describe ds agent").stdout)
    assert shown["Update Strategy"] == "RollingUpdate, 1 max unavailable, 0 max surge"
    assert shown["Desired Number of Nodes Scheduled"] == "3"
    assert shown["Number of Nodes Misscheduled"] == "1"


def test_a_replication_controller_shows_its_pods(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = apps_pb2.ReplicationController()
    web.metadata.name, web.metadata.namespace, web.metadata.uid = "web", "default", "uid-web"
    web.spec.replicas = web.status.replicas = 1
    web.spec.selector["app"] = "web"
    cluster.put(web)
    member = reported_pod("web-1", labels={"app": "web"})
    member.metadata.owner_references.append(new_controller_ref(web))
    cluster.put(member)
    shown = values(howbectl("describe rc web").stdout)
    assert (shown["Selector"], shown["Replicas"]) == ("app=web", "1 current / 1 desired")
    assert shown["Pods"].startswith("1 Running")
