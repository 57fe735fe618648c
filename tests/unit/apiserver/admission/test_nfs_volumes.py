"""Which nfs volumes are stored, and when."""

import pytest

from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.validation import validate_create, validate_update
from tests.unit.apiserver.network_shares import POD, made

VOLUME = """{kind: PersistentVolume, metadata: {name: a},
  spec: {accessModes: [ReadWriteMany], capacity: {storage: 1Gi}, mountOptions: [hard], SOURCE}}"""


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
