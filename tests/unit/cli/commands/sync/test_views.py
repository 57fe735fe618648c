"""The message that `howbectl sync ls` shows for a folder."""

import pytest

from h9s._pb.stack_history_pb2 import StackRevision
from h9s._pb.sync_pb2 import SyncFolder
from h9s.api.stacks import syncs
from h9s.cli.commands.sync import views


@pytest.mark.parametrize(
    ("problem", "shown"),
    [
        ("it has no image", "it has no image; commit aaaaaaaaaa stays deployed"),
        ("did you mean 'image'?", "did you mean 'image'? Commit aaaaaaaaaa stays deployed"),
    ],
)
def test_a_failed_folder_names_the_commit_that_stays_deployed(problem: str, shown: str):
    folder = SyncFolder(path="web", state=syncs.FAILED, deployed_commit="a" * 40, message=problem)
    assert views._folder(folder, (), ())["message"] == shown


@pytest.mark.parametrize(
    ("state", "noted_revision", "shown_state", "ending"),
    [
        (
            syncs.SYNCED,
            2,
            "RolledBack",
            "to revision 1 by ann, and stays so until a commit changes the folder",
        ),
        (syncs.DIFFERS, 2, "RolledBack", "the sync's message"),
        (syncs.FAILED, 3, "Failed", "the stack was rolled back to revision 1 by ann"),
    ],
)
def test_a_rollback_is_named_once_and_promises_nothing_after_a_later_commit(
    state: str, noted_revision: int, shown_state: str, ending: str
):
    folder = SyncFolder(path="web", state=state, deployed_commit="a" * 40, message="the sync's message")
    folder.stack.revision = noted_revision
    shown = views._folder(folder, (), (), StackRevision(number=3, restored=1, author="ann"))
    assert shown["state"] == shown_state
    assert shown["message"].endswith(ending)
