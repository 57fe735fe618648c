"""A new cluster from a backup: everything is there, or nothing was changed."""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import pytest

from h9s._pb import config_pb2
from h9s._pb.machine_pb2 import MachineConfiguration
from h9s.api.kinds import kind_of
from h9s.api.objects import object_key
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.apiserver.secret_encryption import SecretEncryption, load_keys
from h9s.clock import SystemClock
from h9s.errors import DamagedError, RefusedError, UnauthenticatedError, UsageError
from h9s.files.state_snapshot import MAGIC, encode_frame
from h9s.machine.backups.restore import restore
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.service import StartRequest
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.raft.snapshots.inspection import inspect
from h9s.store.state_machine import StateMachine
from tests.unit.machine.backups.support import records_of, server_machine

#: Of version 0.2.0, with the Secret `database`. Every later version has to read it.
FORMAT_1 = Path(__file__).with_name("format-1.backup")
TOKENS = JoinTokens(server="a token that servers have")


def layout_in(folder):
    return Layout(etc=folder / "etc", state=folder / "state", run=folder / "run")


def run_restore(file, layout, *, tokens=TOKENS):
    settings = MachineSettings(node_name="m7", address="127.0.0.1")
    return restore(
        file, settings=settings, layout=layout, tokens=tokens, clock=SystemClock(), rng=random.SystemRandom()
    )


def test_a_backup_of_format_1_is_restored_with_its_keys(tmp_path):
    layout = layout_in(tmp_path)
    identity = run_restore(FORMAT_1, layout)
    assert identity == MachineIdentity.load(layout.identity)
    assert load_tokens(layout.join_tokens) == JoinTokens(TOKENS.server, "a token that workers have")
    report = inspect(layout.apiserver_data, cluster_id=identity.cluster_id, replica_id="m7")
    assert report.problems == []
    assert report.machine.revision > 10**9
    stored = report.machine.view().get(object_key(kind_of(config_pb2.Secret), "default", "database"))
    assert stored is not None
    secret = SecretEncryption(load_keys(layout.secret_keys)).decrypt(stored)
    assert config_pb2.Secret.FromString(secret.value).data == {"password": b"hunter2"}


@pytest.mark.parametrize(
    ("tokens", "error", "message"),
    [
        (JoinTokens(server="the token of today"), UnauthenticatedError, "encrypted with another token"),
        (JoinTokens(), UsageError, "provide the cluster's join token for servers"),
    ],
)
def test_without_the_right_token_nothing_is_changed(tmp_path, tokens, error, message):
    with pytest.raises(error, match=message):
        run_restore(FORMAT_1, layout_in(tmp_path), tokens=tokens)
    assert not list(tmp_path.iterdir())


def test_keys_do_not_open_another_state(tmp_path):
    whole = FORMAT_1.read_bytes()
    file = tmp_path / "changed.backup"
    others = b"".join(map(encode_frame, records_of(StateMachine())))
    file.write_bytes(whole[: whole.index(MAGIC)] + MAGIC + others)
    with pytest.raises(DamagedError, match="the keys belong to another state"):
        run_restore(file, layout_in(tmp_path))
    assert list(tmp_path.iterdir()) == [file]


def test_a_machine_of_a_cluster_is_left_alone(tmp_path):
    layout = layout_in(tmp_path)
    MachineIdentity(role="worker", node_name="m7", cluster_id="c1").save(layout.identity)
    with pytest.raises(RefusedError, match="is already a worker"):
        run_restore(FORMAT_1, layout)
    layout.identity.unlink()
    layout.server.mkdir()
    with pytest.raises(RefusedError, match="never finished: remove it"):
        run_restore(FORMAT_1, layout)
    assert list(layout.state.iterdir()) == [layout.server]


def test_a_backup_without_keys_needs_them_beside_it(tmp_path):
    file = tmp_path / "plain.backup"
    file.write_bytes(MAGIC + b"".join(map(encode_frame, records_of(StateMachine()))))
    old, layout = server_machine(tmp_path / "old"), layout_in(tmp_path / "new")
    for name in ("ca.crt", "ca.key"):
        shutil.copy(old.pki / name, tmp_path)
    with pytest.raises(UsageError, match=r"missing: secret-keys\.yaml"):
        run_restore(file, layout)
    shutil.copy(old.secret_keys, tmp_path)
    run_restore(file, layout)
    assert (layout.pki / "ca.key").read_bytes() == (old.pki / "ca.key").read_bytes()
    assert load_keys(layout.secret_keys) == load_keys(old.secret_keys)
    tokens = load_tokens(layout.join_tokens)
    assert tokens.server == TOKENS.server
    assert tokens.worker


def test_the_command_refuses_a_machine_of_a_cluster_at_once(tmp_path):
    layout = layout_in(tmp_path)
    settings = MachineSettings(node_name="m7")
    request = StartRequest(SERVER, MachineConfiguration(), settings, layout, backup=FORMAT_1)
    assert request.load_identity() is None
    MachineIdentity(role=SERVER, node_name="m7", cluster_id="c1").save(layout.identity)
    with pytest.raises(RefusedError, match="copy the state snapshot out of"):
        request.load_identity()
    assert StartRequest(SERVER, MachineConfiguration(), settings, layout).load_identity() is not None
