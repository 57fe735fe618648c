"""Fetches one commit with the program git.

- Only the branch's last commit is fetched. Older ones follow only to find out whether it was rewritten.
- The size, the number and the depth of its files are checked before any of them is written.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from h9s.api.stacks import syncs
from h9s.errors import RefusedError
from h9s.programs.runner import run_blocking
from h9s.sync.unprivileged.reading import git_errors, git_settings

#: The limit for the files of a commit, both packed and unpacked.
MAX_BYTES = 100 * 2**20
MAX_FILES = 20_000
MAX_DEPTH = 50
#: The steps in which older commits are fetched, to find the one that was read last.
_DEEPENING = (10, 90, 900)
_MAX_OUTPUT_BYTES = 16 * 2**20
_MAX_ERROR_BYTES = 8192
#: The time for a command that does not need the Git server.
_LOCAL_SECONDS = 120
#: The length of a commit's id in a repository that uses SHA-256. With SHA-1, it is 40.
_SHA256_LENGTH = 64
_TOO_LARGE = f"the repository's files total more than {MAX_BYTES // 2**20} MiB, which is the limit of a sync"
_TOO_MANY = f"the repository has more than {MAX_FILES:,} files and folders, which is the limit of a sync"
_TOO_DEEP = f"the repository has more than {MAX_DEPTH} levels of folders, which is the limit of a sync"


class TreeEntry(NamedTuple):
    """A file, folder, link or submodule of a commit, as `git ls-tree` lists it."""

    kind: str
    object_id: str
    size: int
    mode: str = ""

    @property
    def is_submodule(self) -> bool:
        """Whether it stands for a commit of another repository."""
        return self.kind == "commit"


class Repository:
    """A branch of a remote repository, and its copy in `scratch`. All methods raise RefusedError."""

    def __init__(self, scratch: Path, url: str, branch: str, keys: Mapping[str, str], timeout: int) -> None:
        self.scratch = scratch
        #: Where `check_out` writes the files. A stack at the top of the repository is named after it.
        self.root = scratch / "checkout" / _clone_name(url)
        #: The id of the commit, once `fetch` has got it.
        self.commit = ""
        self._url = url
        self._host = syncs.remote_of(url).host
        self._branch = branch
        self._ref = f"refs/heads/{branch}" if branch else "HEAD"
        self._timeout = timeout
        self._git_folder = scratch / "git"
        self._head = ""
        git_settings.write_settings(scratch, keys)

    def head(self) -> str:
        """Return the branch's commit. Only the first call asks the Git server."""
        if not self._head:
            self._head = self._ask_for_head()
        return self._head

    def _ask_for_head(self) -> str:
        for line in self._git("ls-remote", "--", self._url, self._ref, is_remote=True).splitlines():
            commit, _, ref = line.partition("\t")
            if ref == self._ref:
                return commit
        raise RefusedError(git_errors.no_such_branch(self._branch))

    def fetch(self) -> str:
        """Get the branch's commit without its history, and return its id."""
        # git fetches only from a repository with the same hash function, and its default is about to change.
        hash_function = "sha256" if len(self.head()) == _SHA256_LENGTH else "sha1"
        self._git("init", "--quiet", "--bare", "--template=", f"--object-format={hash_function}")
        self._fetch("--depth=1")
        self.commit = self._git("rev-parse", "--verify", "fetched^{commit}").strip()
        return self.commit

    def continues(self, earlier: str) -> bool:
        """Return whether that commit is found in the recent history of the fetched one."""
        header, _, _ = self._git("cat-file", "commit", self.commit).partition("\n\n")
        if earlier == self.commit or f"parent {earlier}" in header.split("\n"):
            return True
        for depth in _DEEPENING:
            self._fetch(f"--deepen={depth}")
            if earlier in self._git("rev-list", "--max-count=100000", self.commit).split():
                return True
            has_whole_history = not (self._git_folder / "shallow").exists()
            if has_whole_history:
                break
        return False

    def check_out(self) -> dict[str, TreeEntry]:
        """Write the commit's files to `root`, if they are within the limits. Return them by their paths."""
        tree = self._list_tree()
        if sum(entry.size for entry in tree.values()) > MAX_BYTES:
            raise RefusedError(_TOO_LARGE)
        if any(path.count("/") > MAX_DEPTH for path in tree):
            raise RefusedError(_TOO_DEEP)
        # These attributes would let files grow past the limit, so they are turned off.
        (self._git_folder / "info").mkdir(exist_ok=True)
        (self._git_folder / "info/attributes").write_text("* -ident -filter !working-tree-encoding\n")
        self.root.mkdir(parents=True)
        self._git(f"--work-tree={self.root}", "read-tree", "--reset", "-u", self.commit)
        return tree

    def close(self) -> None:
        """Delete the keys and git's own files, so that only the checkout stays. Call it last."""
        git_settings.delete_settings(self.scratch)
        shutil.rmtree(self._git_folder)

    def _list_tree(self) -> dict[str, TreeEntry]:
        lines = self._git("ls-tree", "-r", "-t", "-l", "-z", self.commit).split("\0")[:-1]
        if len(lines) > MAX_FILES:
            raise RefusedError(_TOO_MANY)
        top_id = self._git("rev-parse", f"{self.commit}^{{tree}}").strip()
        tree = {".": TreeEntry("tree", top_id, 0)}
        for line in lines:
            columns, _, path = line.partition("\t")
            mode, kind, object_id, size = columns.split()
            # The size of a folder or a submodule is "-".
            tree[path] = TreeEntry(kind, object_id, int(size) if size.isdecimal() else 0, mode)
        return tree

    def _fetch(self, depth: str) -> None:
        options = ("--quiet", "--no-tags", "--no-recurse-submodules", "--no-auto-gc", depth)
        self._git("fetch", *options, "--", self._url, f"+{self._ref}:refs/heads/fetched", is_remote=True)

    def _git(self, *arguments: str, is_remote: bool = False) -> str:
        """Run git, and return its output."""
        if shutil.which("git") is None:
            raise RefusedError("the user nobody cannot run git on the server: install it in /usr/bin")
        # Unlike pipes, files have a limit on their size.
        with (
            tempfile.TemporaryFile(dir=self.scratch) as output,
            tempfile.TemporaryFile(dir=self.scratch) as error_output,
        ):
            try:
                finished = run_blocking(
                    ["git", *arguments],
                    seconds=self._timeout if is_remote else _LOCAL_SECONDS,
                    stdout=output,
                    stderr=error_output,
                    env=git_settings.environment(self.scratch, self._git_folder),
                    cwd=self.scratch,
                )
            except TimeoutError as error:
                if not is_remote:
                    raise RefusedError(str(error)) from None
                raise RefusedError(
                    f"{self._host} did not finish responding within {self._timeout} s: use --git-timeout to "
                    "allow more time"
                ) from None
            if output.seek(0, os.SEEK_END) > _MAX_OUTPUT_BYTES:
                raise RefusedError(_TOO_MANY)
            if finished.code:
                error_output.seek(0)
                raise RefusedError(self._cause(error_output.read(_MAX_ERROR_BYTES).decode(errors="replace")))
            output.seek(0)
            return os.fsdecode(output.read())

    def _cause(self, error_output: str) -> str:
        # The kernel stops a download when its file reaches the limit that the child has set.
        if any(pack.stat().st_size >= MAX_BYTES for pack in self._git_folder.glob("objects/pack/*")):
            return _TOO_LARGE
        return git_errors.explain(error_output, host=self._host, branch=self._branch, scratch=self.scratch)


def _clone_name(url: str) -> str:
    """Return the name that `git clone` gives its folder."""
    path = url.rstrip("/").removesuffix(".git").rstrip("/.")
    return re.split("[/:]", path)[-1] or "stack"
