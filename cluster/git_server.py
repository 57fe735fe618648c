"""A Git repository behind an sshd of its own, for the tests and the benchmark of syncs."""

from __future__ import annotations

import getpass
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from h9s.programs.runner import ProcessError, run_to_end


class GitServer:
    """`folder` gets the keys, and the working tree `stacks`, which is served as it is committed."""

    def __init__(self, folder: Path, address: str, port: int) -> None:
        self.folder, self.tree = folder, folder / "stacks"
        self.tree.mkdir(parents=True)
        self.git("init", "--initial-branch=main")
        for key in ("host-key", "deploy-key"):
            run_to_end(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / key)])
        host = address if port == 22 else f"[{address}]:{port}"
        (folder / "known-hosts").write_text(f"{host} {(folder / 'host-key.pub').read_text()}")
        (folder / "sshd_config").write_text(
            f"ListenAddress {address}:{port}\nHostKey {folder}/host-key\nPidFile none\nStrictModes no\n"
            f"AuthorizedKeysFile {folder}/deploy-key.pub\nAuthenticationMethods publickey\n"
            "DisableForwarding yes\nAcceptEnv GIT_PROTOCOL\n"
            'ForceCommand git-shell -c "$SSH_ORIGINAL_COMMAND"\n'
        )
        user = f"{getpass.getuser()}@{address}"
        self.url = f"{user}:{self.tree}" if port == 22 else f"ssh://{user}:{port}{self.tree}"
        self.command = ["/usr/sbin/sshd", "-De", "-f", str(folder / "sshd_config")]
        #: For `howbectl sync add`.
        self.key_options = f"--key-file {folder}/deploy-key --known-hosts {folder}/known-hosts"

    def git(self, *arguments: str) -> str:
        """Run git in the working tree, without the user's configuration."""
        author = ("-c", "user.name=test", "-c", "user.email=test@example.test")
        return run_to_end(
            ["git", *author, *arguments], cwd=self.tree, env={"PATH": os.environ["PATH"]}
        ).strip()

    def commit(self, files: Mapping[str, str | bytes | Path | None], *options: str) -> str:
        """Write the files, and return the short id of their commit. A Path makes a link, and None removes."""
        for name, content in files.items():
            path = self.tree / name
            path.parent.mkdir(parents=True, exist_ok=True)
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            path.unlink(missing_ok=True)
            if isinstance(content, Path):
                path.symlink_to(content)
            elif content is not None:
                path.write_bytes(content.encode() if isinstance(content, str) else content)
        self.git("add", "--all", "--force")
        self.git("commit", "--quiet", "--allow-empty", "--message=change", *options)
        return self.git("rev-parse", "--short=10", "HEAD")


@contextmanager
def serving_on_loopback(folder: Path) -> Iterator[GitServer]:
    """Run the server for the block. Raises ProcessError if it does not start."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        server = GitServer(folder, *probe.getsockname())
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    log = folder / "sshd.log"
    with log.open("w") as output, subprocess.Popen(server.command, stderr=output) as process:
        try:
            if not becomes_true(lambda: "listening" in log.read_text(), timeout=scaled(10), interval=0.02):
                raise ProcessError(f"sshd has not started: {log.read_text()}")
            yield server
        finally:
            process.terminate()
