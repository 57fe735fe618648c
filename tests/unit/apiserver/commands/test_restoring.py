"""`howbe-apiserver restore`: what it says to whoever makes a new cluster of a state snapshot."""

from __future__ import annotations

import pytest
import yaml
from click.testing import CliRunner

from h9s._pb import backup_pb2
from h9s.apiserver.commands import restore
from h9s.files.state_snapshot import MAGIC, encode_frame, encode_keys
from h9s.store.state_machine import StateMachine
from h9s.store.state_snapshot import encode
from tests.builders.machines import apiserver_settings


def run_restore(folder, *, cluster_id="c2", begin=b""):
    """What restoring a state snapshot of cluster c1 prints. `begin`: what stands before the state."""
    header = backup_pb2.BackupHeader(format_version=1, cluster_id="c1")
    file, config = folder / "b.h9s", folder / "apiserver.yaml"
    file.write_bytes(begin + MAGIC + b"".join(map(encode_frame, encode(StateMachine().capture(), header))))
    config.write_text(yaml.safe_dump(apiserver_settings(clusterId=cluster_id)))
    result = CliRunner().invoke(restore.restore, [str(file), "--config", str(config)])
    assert result.exit_code == 0, result.output
    return result.output


@pytest.mark.parametrize(("cluster_id", "is_warned"), [("c1", True), ("c2", False)])
def test_who_keeps_the_old_clusters_id_is_warned_of_its_replicas(tmp_path, cluster_id, is_warned):
    output = run_restore(tmp_path, cluster_id=cluster_id)
    assert ("choose another clusterId" in output) == is_warned


def test_the_keys_in_the_backup_of_a_server_machine_are_left_out(tmp_path):
    output = run_restore(tmp_path, begin=encode_keys(backup_pb2.EncryptedKeys(format_version=1)))
    assert "and the cluster's keys" in output
    assert "the keys in the state snapshot were not restored" in output
