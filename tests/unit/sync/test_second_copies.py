"""A new stack is refused while another one may be its original, and a sync says so if it cannot look."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.stack_history_pb2 import GitOrigin, RevisionService, StackHistory, StackRevision
from h9s._pb.sync_pb2 import Sync, SyncFolder
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import history_name, with_history
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.client.reporter import CollectingReporter
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.second_copies import ExistingStacks, require_no_second_copy
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.sync.unprivileged.reading.options import Options

ACCOUNTS = {
    "administrator": lambda kind, namespace: True,
    "own namespace": lambda kind, namespace: namespace == "shop",
    "no claims": lambda kind, namespace: kind is not PersistentVolumeClaim,
}


def existing(name, *services, namespace="", has_volumes=True, revision=None):
    """Return the objects of a stack."""

    def metadata(object_name, **labels):
        return ObjectMeta(name=object_name, namespace=namespace or name, labels={STACK_LABEL: name} | labels)

    objects: list[Any] = [PersistentVolumeClaim(metadata=metadata("data"))] if has_volumes else []
    for service in services:
        objects.append(Deployment(metadata=metadata(service, **{SERVICE_LABEL: service})))
        objects[-1].spec.template.spec.containers.add(name=service, image="any-image")
    if revision is not None:
        empty = ConfigMap(metadata=metadata(history_name(name)))
        objects.append(with_history(empty, StackHistory(revisions=[revision])))
    return objects


async def check(objects, *, account="administrator", records=(), name=""):
    """Check the new folder apps/shop with the services web and db, and return it."""

    async def list_objects(kind, namespace, **_):
        if not ACCOUNTS[account](kind, namespace):
            raise ForbiddenError("not allowed")
        return SimpleNamespace(items=[each for each in objects if isinstance(each, kind)])

    sync = Sync(metadata=ObjectMeta(name="home"))
    sync.status.folders.extend(records)
    folder = Folder("apps/shop", Path("/checkout/apps/shop"), options=Options(name=name))
    due = Mock(folder=folder, path=folder.path, record=SyncFolder(), reporter=CollectingReporter())
    content = Mock(stack=Stack("shop", "shop"), is_stack_of=lambda _: False)
    content.project.services = {"web": {}, "db": {}}
    await require_no_second_copy(RunState(sync, ()), due, content, ExistingStacks(Mock(list=list_objects)))
    return due


OLD = syncs.stack_entry("old", "old")
LEFT = SyncFolder(path="old", state=syncs.ORPHANED, orphans=[OLD])
ORIGINALS = {
    "no revision": (existing("old", "web", "db"), "it has the same services as the stack old"),
    "removed": (
        existing(
            "old", revision=StackRevision(number=1, services=dict.fromkeys(("web", "db"), RevisionService()))
        ),
        "it has the same services as the stack old",
    ),
    "by howbectl": (
        existing("old", "other", revision=StackRevision(number=1, folder="shop")),
        "the stack old was deployed from this folder",
    ),
    "by the sync": (
        existing(
            "old", "other", revision=StackRevision(number=1, git=GitOrigin(sync="home", folder="apps/shop"))
        ),
        "the stack old was deployed from this folder",
    ),
}


@pytest.mark.parametrize("case", ORIGINALS)
async def test_a_possible_original_refuses_a_new_stack_unless_that_has_a_name(case):
    objects, likeness = ORIGINALS[case]
    with pytest.raises(RefusedError, match=f"{likeness}. To keep .* give the folder `name: old` in"):
        await check(objects)
    await check(objects, name="shop")
    await check(objects, records=[SyncFolder(path="another", stack=OLD)])


async def test_one_shared_service_counts_only_if_the_stacks_folder_has_left():
    objects = existing("old", "db", "cache")
    await check(objects)
    with pytest.raises(RefusedError, match="whose folder has left the repository"):
        await check(objects, records=[LEFT])


async def test_a_stack_without_volumes_counts_only_if_it_has_the_same_name():
    await check(existing("old", "web", "db", has_volumes=False), records=[LEFT])
    with pytest.raises(RefusedError, match="the stack shop is in namespace elsewhere"):
        await check(existing("shop", "other", namespace="elsewhere", has_volumes=False), name="shop")


@pytest.mark.parametrize("account", ACCOUNTS)
@pytest.mark.parametrize("is_new", [True, False])
async def test_a_skipped_check_is_a_warning_only_for_a_new_stack(account, is_new):
    objects = [] if is_new else existing("shop", "web", has_volumes=False)
    warnings = (await check(objects, account=account)).reporter.warnings
    assert len(warnings) == (is_new and account != "administrator")
    assert all("may not list workloads and claims in all namespaces" in each for each in warnings)
