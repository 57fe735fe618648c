"""An upgrade lists the shared networks that confined namespaces use."""

from __future__ import annotations

import pytest

from h9s.apiserver.system_objects.old_formats import NetworkLists
from h9s.client import operations
from h9s.errors import ForbiddenError
from tests.builders.workloads import replica_set
from tests.unit.apiserver.confined import LIST, confined, cron_job, deployment, member, on
from tests.unit.apiserver.support import Cluster, virtual


async def cluster_of_earlier_version(monkeypatch, *objects):
    """Return a cluster whose namespace `default` is confined without a list, and has these objects."""
    cluster = await Cluster.with_default_namespace()
    await cluster.commit(*map(operations.create, objects))
    with monkeypatch.context() as earlier:
        earlier.setattr("h9s.apiserver.admission.security.networks.keep_list", lambda *_: "")
        await cluster.commit(operations.update(confined()))
    assert LIST not in cluster.get(confined()).metadata.annotations
    return cluster


@virtual
async def test_the_end_of_an_upgrade_lists_the_networks_in_use_once():
    revision = replica_set("web-1")
    revision.metadata.owner_references.add(
        api_version="apps/v1", kind="Deployment", name="web", uid="1", controller=True
    )
    revision.spec.template.metadata.labels.update(on("left-long-ago"))
    level = 15
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr("h9s.testing.memory_store.MemoryStore.cluster_level", lambda _: level)
        cluster = await cluster_of_earlier_version(
            monkeypatch, member("by-hand"), deployment("stopped"), cron_job("nightly"), revision
        )
        lists = NetworkLists(cluster.store, cluster.committer)

        # While an older server is left, the namespace works as it did.
        await lists.add_missing()
        assert LIST not in cluster.get(confined()).metadata.annotations
        await cluster.commit(operations.create(deployment("meanwhile", name="second")))

        level = 16
        await cluster.commit(operations.create(member("stopped", name="started")))
        with pytest.raises(ForbiddenError, match="too-late is not listed"):
            await cluster.commit(operations.create(member("too-late", name="late")))
        await lists.add_missing()
        assert cluster.get(confined()).metadata.annotations[LIST] == "by-hand,meanwhile,nightly,stopped"

        # The next leader does not bring back what an administrator has removed.
        await cluster.commit(operations.update(confined("")))
        await NetworkLists(cluster.store, cluster.committer).add_missing()
        assert cluster.get(confined()).metadata.annotations[LIST] == ""
