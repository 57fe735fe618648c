"""Pruning keeps whatever owns data, through any chain of owners."""

from typing import Any
from unittest.mock import Mock

import pytest

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.manifests.codec import from_dict
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import HISTORY_LABEL, history_name
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.errors import UnavailableError
from h9s.stacks.members import Stack
from h9s.stacks.synced_objects import entry_of
from h9s.sync.unprivileged.deploying.owned_data import OwnedData
from h9s.sync.unprivileged.deploying.pruning import folders_with_services_to_prune, prune
from h9s.sync.unprivileged.deploying.run_state import RunState
from tests.builders.access import granted, rule
from tests.builders.metadata import meta
from tests.integration.apiserver.serving import serving
from tests.unit.api.custom_resources.samples import definition, widget

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
POD = {"containers": [{"name": "a", "image": "a"}]}
TEMPLATE = {
    "selector": {"matchLabels": {"a": "b"}},
    "template": {"metadata": {"labels": {"a": "b"}}, "spec": POD},
}
BODIES: dict[str, Any] = {
    "ConfigMap": {"apiVersion": "v1"},
    "Secret": {"apiVersion": "v1"},
    "Namespace": {"apiVersion": "v1"},
    "Pod": {"apiVersion": "v1", "spec": POD},
    "PersistentVolumeClaim": {"apiVersion": "v1", "spec": CLAIM},
    "StatefulSet": {"apiVersion": "apps/v1", "spec": TEMPLATE},
    "Deployment": {"apiVersion": "apps/v1", "spec": TEMPLATE},
    "ClusterRole": {"apiVersion": "rbac.authorization.k8s.io/v1"},
}


def applied(kind, name, *, labels=None, **fields):
    """An object as a sync has applied it."""
    metadata = {"name": name, "labels": labels or {}, "annotations": {syncs.ORIGIN: "home@1"}}
    if kind not in ("Namespace", "ClusterRole"):
        metadata["namespace"] = "default"
    document = {"kind": kind, "metadata": metadata, **BODIES[kind], **fields}
    return apply_document(None, document, kind_of(from_dict(document)), ApplyOptions(0))


async def create_chain(client, *objects):
    """Each owns the next. Returns the first one."""
    stored: list[Any] = []
    for each in objects:
        if stored:
            owner, kind = stored[-1].metadata, kind_of(stored[-1])
            each.metadata.owner_references.add(
                api_version=kind.api_version, kind=kind.kind, name=owner.name, uid=owner.uid
            )
        stored.append(await client.create(each))
    return stored[0]


def state_with(entry):
    state = RunState(Sync(metadata=meta("home", ""), spec=SyncSpec(prune=True)), ())
    state.records["."] = entry
    return state


async def pruned(client, *orphans):
    """Return the names of the orphans that stay, and the folder's message."""
    entry = SyncFolder(path=".", state=syncs.SYNCED, orphans=orphans)
    await prune(state_with(entry), client)
    return [each.name for each in entry.orphans], entry.message


@pytest.mark.parametrize(
    "chain",
    [
        "ConfigMap StatefulSet PersistentVolumeClaim",
        "ConfigMap Secret Widget Deployment PersistentVolumeClaim",
        "Widget ConfigMap PersistentVolumeClaim",
        "Deployment Pod PersistentVolumeClaim",
        "ClusterRole ClusterRole ConfigMap PersistentVolumeClaim",
        "ClusterRole Namespace",
        "ConfigMap FinalizedWidget",
    ],
)
async def test_the_top_of_a_chain_of_owners_stays_and_another_object_goes(chain):
    def made(kind, name):
        if not kind.endswith("Widget"):
            return applied(kind, name)
        custom = widget()
        custom.metadata.name = name
        custom.metadata.managed_fields.extend(applied("ConfigMap", name).metadata.managed_fields)
        custom.metadata.finalizers.extend(["example.org/data"] if kind == "FinalizedWidget" else [])
        return custom

    async with serving() as api, api.client() as admin:
        await admin.create(definition())
        top = await create_chain(admin, *(made(kind, f"n{n}") for n, kind in enumerate(chain.split())))
        other = await admin.create(made(chain.split()[0], "other"))
        staying, message = await pruned(admin, entry_of(top), entry_of(other))
        assert staying == ["n0"]
        assert "directly or through other objects" in message


async def test_nothing_is_pruned_while_an_owner_of_a_claim_cannot_be_read():
    async with serving() as api, api.client() as admin:
        between = Secret(metadata=meta("between", "default"))
        top = await create_chain(
            admin, applied("ConfigMap", "top"), between, applied("PersistentVolumeClaim", "a")
        )
        for each in granted(rule("get list delete", "configmaps persistentvolumeclaims")):
            await admin.create(each)
        async with await api.user(admin, "alice") as account:
            staying, message = await pruned(account, entry_of(top))
            assert staying == ["top"]
            assert "cannot see all owners of persistentvolumeclaim/a" in message
            claim = await admin.get(PersistentVolumeClaim, "a", "default")
            del claim.metadata.owner_references[:]
            await admin.update(claim)
            assert await pruned(account, entry_of(top)) == ([], "")
        assert not (await admin.list(ConfigMap, "default", field_selector="metadata.name=top")).items


async def test_an_ephemeral_volume_goes_with_its_pod():
    volume = {"name": "tmp", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}
    async with serving() as api, api.client() as admin:
        pod = applied("Pod", "web", spec=POD | {"volumes": [volume]})
        top = await create_chain(
            admin, applied("Deployment", "top"), pod, applied("PersistentVolumeClaim", "web-tmp")
        )
        assert await pruned(admin, entry_of(top)) == ([], "")


async def test_a_stack_and_its_services_stay_if_they_own_a_claim():
    stack = syncs.stack_entry("default", "shop")
    async with serving() as api, api.client() as admin:
        service = applied("Deployment", "db", labels={STACK_LABEL: "shop", SERVICE_LABEL: "db"})
        await create_chain(admin, service, applied("Secret", "a"), applied("PersistentVolumeClaim", "a"))
        staying, message = await pruned(admin, stack)
        assert staying == ["shop"]
        assert "deployment.apps/db owns persistentvolumeclaim/a" in message

        entry = SyncFolder(path=".", state=syncs.SYNCED, stack=stack, orphan_services=["db"])
        assert not await folders_with_services_to_prune(state_with(entry), admin)
        await prune(state_with(entry), admin)
        assert "deployment.apps/db owns persistentvolumeclaim/a" in entry.message


async def test_nothing_is_pruned_while_a_new_folder_cannot_be_read():
    async with serving() as api, api.client() as admin:
        entry = SyncFolder(path=".", state=syncs.SYNCED)
        entry.orphans.append(entry_of(await admin.create(applied("ConfigMap", "old"))))
        state = state_with(entry)
        unreadable = SyncFolder(path="new", state=syncs.FAILED)
        state.due.append(Mock(path="new", content=None, record=unreadable))
        await prune(state, admin)
        assert "it may have moved to new, which cannot be read" in entry.message

        # A folder that has its stack already is not where anything has moved to.
        unreadable.stack.CopyFrom(syncs.stack_entry("new", "new"))
        await prune(state, admin)
        assert list(state.status.pruned) == ["configmap/old in namespace default"]


async def test_a_warning_from_pruning_a_stack_reaches_the_status():
    async with serving() as api, api.client() as admin:
        await admin.create(applied("Deployment", "db", labels={STACK_LABEL: "shop", SERVICE_LABEL: "db"}))
        history = ConfigMap(metadata=meta(history_name("shop"), "default"))
        history.metadata.labels[HISTORY_LABEL] = "shop"
        await admin.create(history)
        rules = (rule("get list", "*", "*"), rule("delete", "deployments", "apps"))
        for each in granted(*rules):
            await admin.create(each)
        state = state_with(SyncFolder(path=".", state=syncs.ORPHANED))
        state.records["."].orphans.append(syncs.stack_entry("default", "shop"))
        async with await api.user(admin, "alice") as account:
            await prune(state, account)
        assert not state.records
        (warning,) = state.status.warnings
        assert warning.startswith("pruning stack/shop in namespace default: the stack's history stays")


async def test_a_kind_that_cannot_be_listed_keeps_a_service_and_fails_nothing(monkeypatch):
    async with serving() as api, api.client() as admin:
        await admin.create(definition())
        await admin.create(applied("Deployment", "db", labels={STACK_LABEL: "shop", SERVICE_LABEL: "db"}))
        real_list = admin.list

        async def list_without_widgets(kind, *arguments, **options):
            if getattr(kind, "is_custom", False):
                raise UnavailableError("the conversion webhook does not answer")
            return await real_list(kind, *arguments, **options)

        monkeypatch.setattr(admin, "list", list_without_widgets)
        why = await OwnedData(admin).obstacle_to_services(Stack("shop", "default"), lambda _: True)
        assert "cannot check what they own: the conversion webhook does not answer" in why
