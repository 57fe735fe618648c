"""Released versions on bare hosts, from the project's history, and a cluster that was arranged by hand."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Mapping

import pytest
import yaml

from cluster.lab.bare.installation import copy_installation
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import pipe_through
from h9s import pki
from h9s.config import ClientConfig
from tests.conftest import ROOT
from tests.releases import LAST_RELEASE

PROGRAMS = {
    "howbe-apiserver": "h9s.apiserver",
    "howbe-scheduler": "h9s.scheduler",
    "howbe-controller-manager": "h9s.controllers",
    "howbelet": "h9s.kubelet",
    "howbe-proxy": "h9s.proxy",
    "howbe-ingress": "h9s.ingress",
}
#: The libraries are those of the installed version; the old one accepts them.
_PROGRAM = """\
#!/usr/bin/env -S PYTHONPATH=/opt/old {python}
from {module}.__main__ import main
main()
"""
FOLDER = "/srv/cluster"


def unpack_on(lab: BareLaboratory, host: str, commit: str, folder: str) -> None:
    """Put the source of a commit into a folder of a host."""
    archive = subprocess.run(
        ["git", "archive", commit, "h9s", "cluster"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode != 0:
        pytest.skip(f"this copy has no commit {commit}: {archive.stderr.decode().strip()}")
    lab.run(host, "mkdir", "-p", folder)
    pipe_through(lab.command(host, ["tar", "--extract", f"--directory={folder}"]), archive.stdout)


def install_old_version(lab: BareLaboratory, names: Iterable[str]) -> None:
    """Put the last release into /opt/old, beside the installed version."""
    first, *others = names
    python = python_of(lab, first)
    unpack_on(lab, first, LAST_RELEASE.commit, "/opt/old")
    lab.run(first, "mkdir", "/opt/old/bin")
    for program, module in PROGRAMS.items():
        lab.run(first, "tee", f"/opt/old/bin/{program}", text=_PROGRAM.format(python=python, module=module))
    lab.run(first, "sh", "-c", "chmod +x /opt/old/bin/*")
    # Otherwise, all programs on all hosts would do this at the same time.
    lab.run(first, python, "-m", "compileall", "-q", "-j0", "/opt/old/h9s")
    compiled = pipe_through(lab.command(first, ["tar", "--create", "--directory=/", "opt/old"]))
    copy_installation(lab, others, compiled)


def python_of(lab: BareLaboratory, name: str) -> str:
    """The Python of the installed version."""
    program = lab.run(name, "readlink", "--canonicalize", "/usr/local/bin/h9s").strip()
    return f"{program.rpartition('/')[0]}/python3"


class OldCluster:
    """The files of a cluster as the manual of 0.2.0 describes them. Replica r1 is on h1."""

    def __init__(self, lab: BareLaboratory, servers: Mapping[str, str]) -> None:
        """`servers`: the host of each replica."""
        self.lab = lab
        self.servers = servers
        self.ca = pki.create_ca("by hand")
        self.secret_keys = ""

    @property
    def addresses(self) -> tuple[str, ...]:
        """Where the API answers."""
        return tuple(f"{self.lab.address(host)}:7400" for host in self.servers.values())

    def client_config(self, name: str, role: str) -> ClientConfig:
        """A client's configuration."""
        is_node = role == pki.ROLE_NODE
        names = [pki.HOWBELET_NAME] if is_node else []
        made = pki.issue(self.ca, common_name=name, organization=role, dns_names=names, server=is_node)
        return ClientConfig(self.addresses, self.ca.certificate, made.certificate, made.key)

    def write_client(self, host: str, file: str, name: str, role: str) -> None:
        """Write a client's configuration on a host."""
        config = self.client_config(name, role)
        document = {
            "servers": list(config.servers),
            **{part: getattr(config, part).decode() for part in ("ca", "certificate", "key")},
        }
        self.lab.run(host, "tee", f"{FOLDER}/{file}", text=yaml.safe_dump(document))

    def write_server(self, replica: str) -> None:
        """Write all files of a server, and prepare its data."""
        lab, host = self.lab, self.servers[replica]
        address = lab.address(host)
        own = pki.issue(
            self.ca,
            common_name=replica,
            organization=pki.ROLE_REPLICA,
            dns_names=[pki.APISERVER_NAME],
            ip_addresses=[address],
            server=True,
        )
        lab.run(host, "mkdir", "-p", FOLDER)
        for file, content in {
            "ca.crt": self.ca.certificate,
            "ca.key": self.ca.key,
            "own.crt": own.certificate,
            "own.key": own.key,
        }.items():
            lab.run(host, "tee", f"{FOLDER}/{file}", text=content.decode())
        if not self.secret_keys:
            lab.run(host, "/opt/old/bin/howbe-apiserver", "new-secret-key", f"{FOLDER}/secret-keys.yaml")
            self.secret_keys = lab.run(host, "cat", f"{FOLDER}/secret-keys.yaml")
        lab.run(host, "tee", f"{FOLDER}/secret-keys.yaml", text=self.secret_keys)
        document = {
            "clusterId": "by-hand",
            "replicaId": replica,
            "dataDir": "data",
            "apiAddress": f"{address}:7400",
            "peerAddress": f"{address}:7401",
            "metricsAddress": f"{address}:7402",
            "replicas": [
                {
                    "id": each,
                    "apiAddress": f"{lab.address(other)}:7400",
                    "peerAddress": f"{lab.address(other)}:7401",
                }
                for each, other in self.servers.items()
            ],
            "pki": {"ca": "ca.crt", "caKey": "ca.key", "certificate": "own.crt", "key": "own.key"},
            "secretKeys": "secret-keys.yaml",
        }
        lab.run(host, "tee", f"{FOLDER}/apiserver.yaml", text=yaml.safe_dump(document))
        lab.run(host, "/opt/old/bin/howbe-apiserver", "init", "--config", f"{FOLDER}/apiserver.yaml")
        self.write_client(host, "scheduler.yaml", f"{host}-scheduler", pki.ROLE_COMPONENT)
        self.write_client(host, "controllers.yaml", f"{host}-controllers", pki.ROLE_COMPONENT)
        self.write_client(host, "node.yaml", host, pki.ROLE_NODE)

    def server_commands(self, host: str) -> dict[str, list[str]]:
        """The command lines of a server's processes, by program."""
        return {
            "howbe-apiserver": ["serve", "--config", f"{FOLDER}/apiserver.yaml"],
            "howbe-scheduler": ["--client-config", f"{FOLDER}/scheduler.yaml", "--identity", host],
            "howbe-controller-manager": ["--client-config", f"{FOLDER}/controllers.yaml", "--identity", host],
            **self.worker_commands(host),
        }

    def worker_commands(self, host: str) -> dict[str, list[str]]:
        """The command lines of a worker's processes, by program."""
        common = ["--client-config", f"{FOLDER}/node.yaml", "--node-name", host]
        return {
            "howbe-proxy": [*common, "--data-dir", "/srv/proxy"],
            "howbelet": [*common, "--data-dir", "/srv/howbelet"],
        }
