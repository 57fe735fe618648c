"""A server machine's files, and the records of backups."""

from __future__ import annotations

import random

import yaml

from h9s import pki
from h9s._pb import backup_pb2
from h9s.apiserver.secret_encryption import SecretKey, save_keys
from h9s.machine_parts.layout import Layout
from h9s.store.state_snapshot import encode
from tests.builders.machines import apiserver_settings

TOKEN = "a token for servers"
WORKER_TOKEN = "a token for workers"
RNG = random.SystemRandom()


def server_machine(folder):
    """The layout of a server that has its keys."""
    layout = Layout(etc=folder / "etc", state=folder / "state", run=folder / "run")
    layout.pki.mkdir(parents=True)
    pki.create_ca("test").save(layout.pki / "ca.crt", layout.pki / "ca.key")
    save_keys(layout.secret_keys, (SecretKey("k1", bytes(32)),))
    layout.join_tokens.write_text(yaml.safe_dump({"server": TOKEN, "worker": WORKER_TOKEN}))
    files = {"ca": "ca.crt", "caKey": "ca.key", "certificate": "replica.crt", "key": "replica.key"}
    document = apiserver_settings(
        pki={name: f"pki/{file}" for name, file in files.items()}, secretKeys=layout.secret_keys.name
    )
    layout.apiserver_config.write_text(yaml.safe_dump(document))
    return layout


def records_of(machine, *, cluster_id="c1"):
    """The records of a backup of the state."""
    header = backup_pb2.BackupHeader(format_version=1, cluster_id=cluster_id, revision=1)
    return list(encode(machine.capture(), header))


async def sent(records, *, error=None):
    """The records as an apiserver sends them; then `error`, if there is one."""
    for record in records:
        yield record
    if error is not None:
        raise error
