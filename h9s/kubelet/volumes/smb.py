"""What a node mounts for a pod's SMB volume. The functions are pure."""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb import config_pb2, volumes_pb2
from h9s.api.volumes import smb
from h9s.kubelet.containers.run_options import VolumeError, missing_reference
from h9s.kubelet.volumes.nfs import Export


def smb_export(volume: volumes_pb2.Volume, secrets: Mapping[str, config_pb2.Secret]) -> Export:
    """Return the share and the login of an SMB volume. Raises VolumeError if the volume's Secret is missing
    or cannot be used."""
    share = smb.share_of(volume)
    login = {"username": b""}
    if share.secret:
        if share.secret not in secrets:
            raise missing_reference(VolumeError, "secret", share.secret)
        data = secrets[share.secret].data
        if "username" not in data:
            raise missing_reference(VolumeError, "secret", share.secret, "username")
        # A value that was read from a file often ends with a line break.
        login |= {key: data[key].rstrip(b"\r\n") for key in smb.LOGIN_KEYS.values() if data.get(key)}
        if problem := smb.login_problem(login):
            raise VolumeError(f"volume {volume.name!r}: secret {share.secret!r}: {problem}")
    # In the kernel's mount options, a comma in a value is written twice.
    text = b",".join(key.encode() + b"=" + value.replace(b",", b",,") for key, value in login.items())
    return Export(share.source, share.read_only, share.options, smb_login=text)
