"""Runs git with one sync's keys, and without any configuration of the server."""

from __future__ import annotations

import base64
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from h9s.api.stacks import syncs
from h9s.errors import RefusedError
from h9s.programs.runner import run_blocking

#: For the files of a commit, both packed and unpacked.
MAX_BYTES = 100 * 2**20
MAX_FILES = 20_000
MAX_DEPTH = 50
#: The steps in which older commits are fetched, to find the one that was read last.
_DEEPENING = (10, 90, 900)
_LONGEST_OUTPUT_BYTES = 16 * 2**20
_LOCAL_SECONDS = 120
#: It has the token.
_CONFIGURATION = ".gitconfig"
_TOO_LARGE = f"the repository's files total more than {MAX_BYTES // 2**20} MiB, which is the limit of a sync"
_TOO_MANY = f"the repository has more than {MAX_FILES:,} files and folders, which is the limit of a sync"
_SSH_OPTIONS = (
    *("BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "PreferredAuthentications=publickey"),
    *("StrictHostKeyChecking=yes", "GlobalKnownHostsFile=/dev/null", "UpdateHostKeys=no", "CheckHostIP=no"),
)
#: What git and ssh say, and what that means. The first match counts.
_CAUSES = {
    r"IDENTIFICATION HAS CHANGED": (
        "the host key of {host} has changed. If that was intended, save the new one with ssh-keyscan, and "
        "pass that file to `howbectl sync set` with --known-hosts"
    ),
    r"Host key verification failed": "the host key of {host} is not known: provide it with --known-hosts",
    r"Load key .*: ": (
        "ssh cannot read the sync's key: provide a private key without a passphrase with --key-file"
    ),
    r"Permission denied \(": (
        "{host} rejected the SSH key: add it to the repository as a deploy key, or provide another one with "
        "--key-file"
    ),
    r"could not read Username|Authentication failed|returned error: 40[13]": (
        "{host} denied access: provide a token that can read the repository with --token-file"
    ),
    r"certificate verif|SSL certificate|verification failed": (
        "the certificate of {host} is not trusted or has expired: use --ca-file for a private CA"
    ),
    r"returned error: 30\d": "{host} redirects to another address: use that URL, which usually ends in .git",
    r"couldn't find remote ref": "{no_branch}",
    r"No space left": "the repository does not fit into {memory} on the server",
}


class Entry(NamedTuple):
    """A file, folder, link or submodule of a commit. The `kind` of a submodule is `commit`."""

    kind: str
    object_id: str
    size: int
    mode: str = ""


class Repository:
    """A branch of a remote repository, and its copy in `scratch`. All methods raise RefusedError."""

    def __init__(self, scratch: Path, url: str, branch: str, keys: Mapping[str, str], timeout: int) -> None:
        self.scratch, self._url, self._timeout = scratch, url, timeout
        self._host = syncs.remote_of(url).host
        self._ref = f"refs/heads/{branch}" if branch else "HEAD"
        self._no_branch = (
            f"the repository has no branch {branch}"
            if branch
            else "the repository is empty, or has no default branch: specify one with --branch"
        )
        # A stack at the top is named after this folder, so it has the name that `git clone` gives it.
        self.root = (
            scratch
            / "checkout"
            / (re.split("[/:]", url.rstrip("/").removesuffix(".git").rstrip("/."))[-1] or "stack")
        )
        self.commit = ""
        self._store = scratch / "git"
        self._environment = self._configure(keys)

    def head(self) -> str:
        """Ask the server for the branch's commit."""
        for line in self._git("ls-remote", "--", self._url, self._ref, is_remote=True).splitlines():
            commit, _, ref = line.partition("\t")
            if ref == self._ref:
                return commit
        raise RefusedError(self._no_branch)

    def fetch(self) -> str:
        """Get the branch's commit without its history, and return its id."""
        self._git("init", "--quiet", "--bare", "--template=")
        self._fetch("--depth=1")
        self.commit = self._git("rev-parse", "--verify", "fetched^{commit}").strip()
        return self.commit

    def continues(self, earlier: str) -> bool:
        """Whether that commit is found in the recent history of the fetched one."""
        header = self._git("cat-file", "commit", self.commit).partition("\n\n")[0]
        if earlier == self.commit or f"parent {earlier}" in header.split("\n"):
            return True
        for depth in _DEEPENING:
            self._fetch(f"--deepen={depth}")
            if earlier in self._git("rev-list", "--max-count=100000", self.commit).split():
                return True
            if not (self._store / "shallow").exists():
                break
        return False

    def check_out(self) -> dict[str, Entry]:
        """Write the commit's files to `root`, if they are within the limits. Returns them by their paths."""
        lines = self._git("ls-tree", "-r", "-t", "-l", "-z", self.commit).split("\0")[:-1]
        if len(lines) > MAX_FILES:
            raise RefusedError(_TOO_MANY)
        entries = {".": Entry("tree", self._git("rev-parse", f"{self.commit}^{{tree}}").strip(), 0)}
        for line in lines:
            mode, kind, object_id, size = line.partition("\t")[0].split()
            entries[line.partition("\t")[2]] = Entry(
                kind, object_id, int(size) if size.isdecimal() else 0, mode
            )
        if sum(each.size for each in entries.values()) > MAX_BYTES:
            raise RefusedError(_TOO_LARGE)
        if any(path.count("/") > MAX_DEPTH for path in entries):
            raise RefusedError(
                f"the repository has more than {MAX_DEPTH} levels of folders, which is the limit of a sync"
            )
        # These attributes would let files grow past the limit.
        (self._store / "info").mkdir(exist_ok=True)
        (self._store / "info/attributes").write_text("* -ident -filter !working-tree-encoding\n")
        self.root.mkdir(parents=True)
        self._git(f"--work-tree={self.root}", "read-tree", "--reset", "-u", self.commit)
        return entries

    def close(self) -> None:
        """Delete the keys and git's own files, so that only the checkout stays. Call it last."""
        for name in (syncs.SSH_KEY, syncs.KNOWN_HOSTS, syncs.CA, _CONFIGURATION):
            (self.scratch / name).unlink()
        shutil.rmtree(self._store)

    def _fetch(self, depth: str) -> None:
        options = ("--quiet", "--no-tags", "--no-recurse-submodules", "--no-auto-gc", depth)
        self._git("fetch", *options, "--", self._url, f"+{self._ref}:refs/heads/fetched", is_remote=True)

    def _configure(self, keys: Mapping[str, str]) -> dict[str, str]:
        for name in (syncs.SSH_KEY, syncs.KNOWN_HOSTS, syncs.CA):
            (self.scratch / name).touch(0o600)
            (self.scratch / name).write_text(keys.get(name, "").replace("\r", "").strip() + "\n")
        own = (
            f'IdentityFile="{self.scratch / syncs.SSH_KEY}"',
            f'UserKnownHostsFile="{self.scratch / syncs.KNOWN_HOSTS}"',
        )
        settings = {
            "core.hooksPath": os.devnull,
            # All objects stay in one file, so the limit on a file's size holds for the whole download.
            "fetch.unpackLimit": "1",
            "pack.threads": "1",
            # The token must not go to another server.
            "http.followRedirects": "false",
        }
        if syncs.CA in keys:
            settings["http.sslCAInfo"] = str(self.scratch / syncs.CA)
        if syncs.TOKEN in keys:
            login = f"{keys.get(syncs.USERNAME, 'git').strip()}:{keys[syncs.TOKEN].strip()}"
            settings["http.extraHeader"] = f"Authorization: Basic {base64.b64encode(login.encode()).decode()}"
        found = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(self.scratch),
            "LC_ALL": "C",
            "GIT_DIR": str(self._store),
            "GIT_ALLOW_PROTOCOL": "https:ssh",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_SSH_COMMAND": shlex.join(
                ["ssh", "-F", os.devnull, *(f"-o{it}" for it in (*_SSH_OPTIONS, *own))]
            ),
            "GIT_ATTR_NOSYSTEM": "1",
            "GIT_CONFIG_NOSYSTEM": "1",
        }
        (self.scratch / _CONFIGURATION).write_text(
            "".join('[{}]\n{} = "{}"\n'.format(*key.split("."), value) for key, value in settings.items())
        )
        return found

    def _git(self, *arguments: str, is_remote: bool = False) -> str:
        if shutil.which("git") is None:
            raise RefusedError("the user nobody cannot run git on the server: install it in /usr/bin")
        # Unlike pipes, files have a limit on their size.
        with (
            tempfile.TemporaryFile(dir=self.scratch) as output,
            tempfile.TemporaryFile(dir=self.scratch) as errors,
        ):
            try:
                seconds = self._timeout if is_remote else _LOCAL_SECONDS
                done = run_blocking(
                    ["git", *arguments],
                    seconds=seconds,
                    stdout=output,
                    stderr=errors,
                    env=self._environment,
                    cwd=self.scratch,
                )
            except TimeoutError as error:
                slow = (
                    f"{self._host} did not finish responding within {self._timeout} s: use --git-timeout to "
                    "allow more time"
                )
                raise RefusedError(slow if is_remote else str(error)) from None
            if output.seek(0, os.SEEK_END) > _LONGEST_OUTPUT_BYTES:
                raise RefusedError(_TOO_MANY)
            output.seek(0)
            errors.seek(0)
            if done.code:
                raise RefusedError(self._cause(errors.read(8192).decode(errors="replace")))
            return os.fsdecode(output.read())

    def _cause(self, said: str) -> str:
        if any(each.stat().st_size >= MAX_BYTES for each in self._store.glob("objects/pack/*")):
            return _TOO_LARGE
        for pattern, cause in _CAUSES.items():
            if re.search(pattern, said):
                return cause.format(host=self._host, no_branch=self._no_branch, memory=self.scratch.parent)
        # A message that differed from poll to poll would be written to the store each time.
        text = re.sub(
            r"(?m)^(fatal|error|remote): ?| after \d+ ms|={4,}", "", said.replace(str(self.scratch), "")
        )
        text = " ".join(text.partition("Could not read from remote")[0].split())
        return f"git cannot read the repository: {text[:400] or 'the connection has ended'}"
