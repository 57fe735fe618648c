"""Kubernetes' own apiserver as a peer, and HTTPS sessions to any server that a kubeconfig names."""

from __future__ import annotations

import asyncio
import base64
import fcntl
import os
import shutil
import signal
import ssl
import subprocess
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import aiohttp

from cluster.shared import shared_folder
from cluster.slowness import scaled
from h9s.clock import system_random
from h9s.concurrency.time_limit import time_limit
from h9s.errors import UnavailableError, UsageError
from h9s.files.yaml_files import read_yaml
from h9s.local_cluster.ports import find_base_port

_START_SECONDS = scaled(180)
_START_SCRIPT = "start-apiserver-1.34"
APISERVER_PACKAGES = {"etcd": "etcd-server", "curl": "curl", "openssl": "openssl"}


def kubernetes_folder() -> Path:
    """Return the folder in which Kubernetes' own programs and their scripts are expected."""
    return Path(os.environ.get("H9S_CONFORMANCE") or shared_folder() / "kubernetes")


def missing_for_apiserver() -> str:
    """Return why Kubernetes' apiserver cannot be started; "" if it can."""
    if not (kubernetes_folder() / _START_SCRIPT).is_file():
        return f"{kubernetes_folder()} has no {_START_SCRIPT}: name its folder in H9S_CONFORMANCE"
    if not os.environ.get("BIN") and shutil.which("micromamba") is None:
        return "Kubernetes' programs come from conda-forge: install micromamba, or name their folder in BIN"
    missing = " ".join(missing_packages(APISERVER_PACKAGES))
    return missing and f"programs are missing: apt-get install {missing}"


def missing_packages(packages: Mapping[str, str]) -> list[str]:
    """Return the packages whose program is not installed. `packages`: Debian's package for each program."""
    return [package for program, package in packages.items() if shutil.which(program) is None]


def install_packages(packages: Sequence[str]) -> None:
    """Install Debian packages. The service of a new etcd starts neither now nor at boot. Raises H9sError."""
    if not packages:
        return
    if shutil.which("apt-get") is None:
        raise UsageError(f"the programs of these Debian packages are missing: {' '.join(packages)}")
    commands = ["apt-get update", f"apt-get install --yes --no-install-recommends {' '.join(packages)}"]
    if "etcd-server" in packages and shutil.which("systemctl"):
        commands.append("systemctl disable etcd")
    offline = {**os.environ, "DEBIAN_FRONTEND": "noninteractive", "RUNLEVEL": "1", "SYSTEMD_OFFLINE": "1"}
    # Tests run side by side, and apt does not wait for another apt.
    with Path(__file__).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for command in commands:
            done = subprocess.run(command.split(), env=offline, input="", capture_output=True, text=True)
            if done.returncode != 0:
                raise UsageError(f"{command}: exit code {done.returncode}:\n{done.stderr[-2000:]}")


@asynccontextmanager
async def kubernetes_apiserver(
    folder: Path, *, programs: Path | None = None, controllers: bool = True
) -> AsyncIterator[Path]:
    """Run kube-apiserver 1.34 with its data in `folder`, and yield its kubeconfig. Raises H9sError.

    Without a folder of `programs`, here or in the variable BIN, they are fetched into `folder`.
    """
    if missing := missing_for_apiserver():
        raise UsageError(missing)
    port = find_base_port(workers=0, rng=system_random())
    command = (kubernetes_folder() / _START_SCRIPT, folder, str(port))
    settings = {"CONTROLLERS": "yes" if controllers else "no"} | ({"BIN": str(programs)} if programs else {})
    process = await asyncio.create_subprocess_exec(
        *command, env=os.environ | settings, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    assert process.stdout is not None
    try:
        async with time_limit(_START_SECONDS):
            line = await process.stdout.readline()
        if b"KUBECONFIG" not in line:
            raise UnavailableError(f"Kubernetes' apiserver did not start; its logs are in {folder}")
        yield folder / "kubeconfig"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.communicate()


def open_session(kubeconfig: Path, *, server: str = "", **options: Any) -> aiohttp.ClientSession:
    """Return a session as the user of the current context, to its server or to the URL `server`.

    `options` are those of the session. Raises UsageError.
    """
    document = read_yaml(kubeconfig, what="the kubeconfig")

    def entry(section: str, name: str) -> Any:
        return {each["name"]: each[section] for each in document[f"{section}s"]}[name]

    def pem(settings: dict[str, str], name: str) -> bytes:
        if name in settings:
            return (kubeconfig.parent / settings[name]).read_bytes()
        return base64.b64decode(settings.get(f"{name}-data", ""))

    try:
        context = entry("context", document["current-context"])
        cluster, user = entry("cluster", context["cluster"]), entry("user", context["user"])
        server = server or cluster["server"]
        tls = ssl.create_default_context(cadata=pem(cluster, "certificate-authority").decode() or None)
        if cluster.get("insecure-skip-tls-verify"):
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        if certificate := pem(user, "client-certificate"):
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write(certificate + b"\n" + pem(user, "client-key"))
                tls.load_cert_chain(file.name)
    except (KeyError, TypeError, ValueError, OSError) as error:
        raise UsageError(f"{kubeconfig} has no usable current context: {error!r}") from error
    headers = {"Authorization": f"Bearer {user['token']}"} if "token" in user else {}
    return aiohttp.ClientSession(
        server, connector=aiohttp.TCPConnector(ssl=tls, limit=0), headers=headers, **options
    )
