"""The git commit that this h9s was made from. `setup.py` runs this file too, so it imports nothing of h9s."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import NamedTuple

#: The file in the package's folder that names the commit, if the package is not in a checkout.
RECORD = "git_commit.txt"


class GitCommit(NamedTuple):
    """The id of a commit, and whether the checkout was clean. Both are "" if they are not known."""

    commit: str = ""
    #: `clean`, or `dirty` if files of the commit were changed.
    tree_state: str = ""

    def __str__(self) -> str:
        """Return the content of `RECORD`."""
        return f"{self.commit} {self.tree_state}\n"


def commit_of(package: Path) -> GitCommit:
    """Return the commit of the package `h9s` in this folder, as it is recorded there or else as its checkout
    says."""
    if (package / RECORD).exists():
        return GitCommit(*(package / RECORD).read_text().split()[:2])
    root = package.resolve().parent
    if not (root / ".git").exists():
        return GitCommit()
    # git refuses another user's checkout, but whoever runs its code trusts it already: hence
    # `safe.directory`. `--no-optional-locks` keeps git from writing there.
    git = ("git", "-c", f"safe.directory={root}", "--no-optional-locks", "-C", str(root))
    try:
        status = subprocess.run(
            [*git, "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=no"],
            capture_output=True,
            check=True,
            timeout=10,
        )
    except (OSError, subprocess.SubprocessError):
        # h9s works without git.
        return GitCommit()
    # The output begins with header lines, which start with "#". One line for each changed file follows.
    first, *others = status.stdout.decode(errors="replace").splitlines()
    commit = first.removeprefix("# branch.oid ")
    is_clean = all(line.startswith("#") for line in others)
    if not commit.isalnum():
        # A repository without commits says "(initial)".
        return GitCommit()
    return GitCommit(commit, "clean" if is_clean else "dirty")


def record(package: Path, copy: Path) -> None:
    """Write the commit of `package` into `copy`, which is a copy of that folder outside the checkout."""
    (copy / RECORD).write_text(str(commit_of(package)))
