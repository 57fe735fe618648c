"""The message that `howbectl sync ls` shows for a folder."""

import pytest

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
