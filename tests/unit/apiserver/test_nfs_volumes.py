"""Which nfs volumes are stored, and when."""

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s.api.kinds import APPLICATIONS_LEVEL
from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.validation import validate_create, validate_update
from h9s.apiserver.commit.context import Context, PreparedTransaction, Rejection
from h9s.apiserver.commit.transactions import build_transaction
from h9s.client.operations import create
from tests.unit.apiserver.network_shares import CRON_JOB, NFS, POD, made
from tests.unit.apiserver.support import ADMIN, FIXED_ROLES, SEED, CommitPath

VOLUME = """{kind: PersistentVolume, metadata: {name: a},
  spec: {accessModes: [ReadWriteMany], capacity: {storage: 1Gi}, mountOptions: [hard], SOURCE}}"""


@pytest.mark.parametrize("text", [POD, CRON_JOB, VOLUME])
def test_they_wait_for_the_upgrade_of_all_replicas(text):
    world = CommitPath()
    context = Context(ADMIN, Timestamp(seconds=world.now), world.rng, SEED, FIXED_ROLES)

    def build(source, level):
        at_level = context._replace(cluster_level=lambda: level)
        return build_transaction([create(made(text, source))], world.machine.view(), at_level)

    refusal = build(NFS, APPLICATIONS_LEVEL - 1)
    assert isinstance(refusal, Rejection)
    assert "nfs volumes cannot be stored until every replica" in refusal.error.message
    assert isinstance(build(NFS, APPLICATIONS_LEVEL), PreparedTransaction)
    assert isinstance(build("hostPath: {path: /srv}", APPLICATIONS_LEVEL - 1), PreparedTransaction)


@pytest.mark.parametrize("text", [POD, VOLUME])
@pytest.mark.parametrize(
    ("server", "path", "faulty"),
    [
        ("nas-1.example.org", "/", []),
        ("fd00::1", "/a b", []),
        ("[fd00::1]", "/a", []),
        ("", "", ["server", "path"]),
        ("nas:/srv", "srv", ["server", "path"]),
        ("nas:2049", "/", ["server"]),
        ("--bind", "/", ["server"]),
    ],
)
def test_server_and_path(text, server, path, faulty):
    problems = validate_create(made(text, f"nfs: {{server: '{server}', path: '{path}'}}"))
    assert [problem.path.rpartition("nfs.")[2] for problem in problems] == faulty


def test_a_volume_keeps_its_export():
    problems = validate_update(made(VOLUME, "nfs: {server: other, path: /srv}"), made(VOLUME))
    assert [problem.path for problem in problems] == ["spec.nfs"]


def test_mount_options_are_without_effect_only_for_other_volumes():
    assert ignored_fields(made(VOLUME)) == []
    assert [each.path for each in ignored_fields(made(VOLUME, "hostPath: {path: /a}"))] == [
        "spec.mountOptions"
    ]
