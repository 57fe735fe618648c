"""A sync says so if it cannot look for a running stack that a new one would duplicate."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import SyncFolder
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.client.reporter import CollectingReporter
from h9s.errors import ForbiddenError
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.deploying import safety_checks
from tests.unit.compose.projects import read, web

ACCOUNTS = {
    "administrator": lambda kind, namespace: True,
    "own namespace": lambda kind, namespace: namespace == "shop",
    "no claims": lambda kind, namespace: kind is not PersistentVolumeClaim,
}


@pytest.mark.parametrize("account", ACCOUNTS)
@pytest.mark.parametrize("is_new", [True, False])
async def test_a_skipped_check_is_a_warning_only_for_a_new_stack(account, is_new):
    running = Deployment(metadata=ObjectMeta(name="web", namespace="shop", labels={STACK_LABEL: "shop"}))

    async def list_objects(kind, namespace, **_):
        if not ACCOUNTS[account](kind, namespace):
            raise ForbiddenError("not allowed")
        return SimpleNamespace(items=[running] if kind is Deployment and not is_new else [])

    work = Mock(entry=SyncFolder(), folder=Mock(options=SimpleNamespace(name="", namespace="")))
    work.reporter = CollectingReporter()
    content = Mock(stack=Stack("shop", "shop"), project=read(web()))
    ledger = Mock(entries={}, foreign={}, works=[])
    await safety_checks._require_no_twin(ledger, work, content, Mock(list=list_objects))
    warnings = work.reporter.warnings
    assert len(warnings) == (is_new and account != "administrator")
    assert all("may not list workloads and claims in all namespaces" in each for each in warnings)
