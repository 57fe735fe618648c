"""Which SMB volumes are stored, and which nodes get them."""

import pytest

from h9s._pb.config_pb2 import Secret
from h9s.api.validation import validate_create
from h9s.api.workloads import pods
from h9s.apiserver.admission.security.confinement import pod_problems
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.volumes.smb import smb_export
from tests.unit.apiserver.network_shares import POD, made

SHARE = "csi: {driver: smb.csi.k8s.io, volumeAttributes: {source: //nas/a, secretName: login}}"


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("smb.csi", "other.csi", "runs no other CSI driver"),
        ("//nas/a", "nas", "must be //SERVER/SHARE"),
        ("login", "a/b", "not a valid name"),
        ("secretName", "secretNamespace", "is none of source"),
        ("secretName: login", "mountOptions: 'ro,pass=made-up'", "the password belongs in the Secret"),
        ("secretName: login", "mountOptions: bind", "is not an SMB mount option"),
    ],
)
def test_what_no_node_could_mount_is_refused(old, new, cause):
    (problem,) = validate_create(made(POD, SHARE.replace(old, new)))
    assert cause in str(problem)
    assert "made-up" not in str(problem)


def test_its_node_may_read_the_secret():
    assert pods.references(made(POD, SHARE)).secrets == {"login"}


def test_a_confined_namespace_has_none():
    assert "must not name an SMB share" in pod_problems(made(POD, SHARE))[0]


@pytest.mark.parametrize(
    ("secrets", "cause"),
    [
        ({}, "secret 'login' not found"),
        ({"login": Secret(data={"user": b"ann"})}, "has no key 'username'"),
        ({"login": Secret(data={"username": b"ann,uid=0"})}, "must not have a comma"),
    ],
)
def test_a_secret_that_cannot_be_used_is_named(secrets, cause):
    with pytest.raises(VolumeError, match=cause):
        smb_export(made(POD, SHARE).spec.volumes[0], secrets)
