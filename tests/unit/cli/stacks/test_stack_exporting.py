"""`stack config --output-dir` keeps the files that it writes from other users."""

import stat

from h9s.cli.stacks.exporting import plan_export, write_export
from h9s.compose.stored.editing import new_content
from h9s.stacks.members import Stack


def test_an_empty_folder_that_exists_is_closed_to_other_users(tmp_path):
    target = tmp_path / "shop"
    target.mkdir()
    target.chmod(0o755)

    write_export(plan_export(Stack("shop", "shop"), new_content("services: {}")), target)

    assert (target / "compose.yaml").read_text() == "services: {}"
    assert stat.S_IMODE(target.stat().st_mode) == 0o700
