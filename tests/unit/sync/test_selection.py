"""Which folders a run deploys. Each run here knows only the status, as one on another server does."""

import random
from pathlib import Path

import pytest

from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import DEPLOY, PULL, REDEPLOY, ROLL_BACK
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.selection import Selection
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.sync.unprivileged.reading.git import TreeEntry


class Shop:
    """A sync that has deployed the folder `shop` twice."""

    def __init__(self):
        self.sync, self.history, self.version = Sync(), StackHistory(), 0
        self.sync.status.folders.add(path="shop", stack=syncs.stack_entry("shop", "shop"))
        for _ in range(2):
            self.commit()
            assert self.run(syncs.SYNCED)
            self.add_revision(DEPLOY)

    @property
    def record(self):
        return self.sync.status.folders[0]

    def commit(self, *, changes_folder=True):
        self.version += changes_folder
        self.sync.status.commit += "c"

    def add_revision(self, action):
        number = len(self.history.revisions) + 1
        self.history.revisions.add(number=number, action=action, restored=1, author="ann")

    def run(self, outcome=None):
        """Return whether the folder is due. Without an outcome, the run is cut off after its first report."""
        root = Path.cwd()
        tree = {"shop/compose.yaml": TreeEntry("blob", str(self.version), 0)}
        checkout = Checkout(root, tree, "", random.Random(1))
        folder = Folder("shop", root / "shop", [root / "shop/compose.yaml"], is_stack=True)
        state = RunState(self.sync, ())
        selection = Selection(state, checkout, lambda _: {"shop": self.history}, lambda _: None)
        due = selection.select([folder], ())
        if due and outcome:
            due[0].finish(outcome, "it is wrong" if outcome == syncs.FAILED else "")
        self.sync.status.CopyFrom(state.current_status())
        return bool(due)


@pytest.mark.parametrize("outcome", [syncs.FAILED, None], ids=["failed", "cut off"])
@pytest.mark.parametrize("later", [(), (PULL, REDEPLOY)])
def test_a_rollback_ends_the_retries_until_a_commit_changes_the_folder(outcome, later):
    shop = Shop()
    shop.commit()
    assert shop.run(outcome)
    assert shop.run(outcome)
    for action in (ROLL_BACK, *later):
        shop.add_revision(action)
    shop.commit(changes_folder=False)
    assert not shop.run()
    assert shop.record.state == syncs.DIFFERS
    assert "rolled back to revision 1 by ann" in shop.record.message
    assert ("it is wrong" in shop.record.message) == (outcome == syncs.FAILED)
    assert not shop.run()
    shop.commit()
    assert shop.run()


@pytest.mark.parametrize("outcome", [syncs.FAILED, None], ids=["failed", "cut off"])
def test_a_commit_that_comes_after_a_rollback_is_retried(outcome):
    shop = Shop()
    shop.add_revision(ROLL_BACK)
    assert not shop.run()
    shop.commit()
    assert shop.run(outcome)
    assert shop.run(outcome)


@pytest.mark.parametrize("action", [PULL, REDEPLOY])
def test_a_pull_or_a_redeploy_ends_no_retries(action):
    shop = Shop()
    shop.commit()
    assert shop.run(syncs.FAILED)
    shop.add_revision(action)
    assert shop.run()


def test_only_a_request_that_names_the_folder_overrides_a_rollback():
    shop = Shop()
    shop.commit()
    shop.run(syncs.FAILED)
    shop.add_revision(ROLL_BACK)
    shop.sync.spec.request.number = 1
    assert not shop.run()
    shop.sync.spec.request.redeploy.append("shop")
    assert shop.run(syncs.FAILED)
    shop.sync.status.answered_request = 1
    assert shop.run()
