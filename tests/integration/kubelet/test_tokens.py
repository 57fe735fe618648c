"""Real containers have a token that the apiserver accepts."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.token_volume import PATH
from h9s.kubelet.volumes import linux_mounts
from tests.integration.apiserver.serving import CA
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import Live, make_pod

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not linux_mounts.may_mount(), reason="only root can mount"),
]


def sleeper(name: str) -> core_pb2.Pod:
    return make_pod(name, core_pb2.Container(name="main", image=IMAGE, command=["sleep", "1000"]))


async def read(live: Live, pod: str, path: str) -> bytes:
    out, err, code = await live.exec(pod, "cat", path)
    assert (err, code) == (b"", 0)
    return out


async def test_the_files_are_in_the_container_and_not_on_the_host(live: Live):
    before = [os.path.lexists(path) for path in ("/run/secrets", PATH)]
    pod = sleeper("asker")
    pod.spec.security_context.run_as_user = 4321
    await live.run(pod)
    assert await read(live, "asker", f"{PATH}/ca.crt") == CA.certificate
    assert await read(live, "asker", f"{PATH}/namespace") == b"default"
    review = await live.client.access.review_token((await read(live, "asker", f"{PATH}/token")).decode())
    assert review.user.username == "system:serviceaccount:default:default"
    assert (await live.exec("asker", "stat", "-L", "-c", "%a %u", f"{PATH}/token"))[0] == b"600 4321\n"
    assert [os.path.lexists(path) for path in ("/run/secrets", PATH)] == before
    if live.runtime == "process":
        # An overlay would show other inodes, and nobody could connect to the sockets.
        entries = [entry for entry in Path("/run").iterdir() if entry.is_socket() or entry.name == "lock"]
        expected = "".join(f"{entry.stat().st_dev} {entry.stat().st_ino}\n" for entry in entries)
        shown, _, _ = await live.exec("asker", "stat", "-L", "-c", "%d %i", *map(str, entries))
        assert shown.decode() == expected


async def test_a_secret_may_be_mounted_above_the_token(live: Live):
    metadata = meta_pb2.ObjectMeta(name="login", namespace="default")
    await live.client.create(config_pb2.Secret(metadata=metadata, data={"word": b"hush"}))
    pod = sleeper("composed")
    pod.spec.volumes.add(name="login").secret.secret_name = "login"
    pod.spec.containers[0].volume_mounts.add(name="login", mount_path="/run/secrets")
    await live.run(pod)
    assert await read(live, "composed", "/run/secrets/word") == b"hush"
    assert await read(live, "composed", f"{PATH}/namespace") == b"default"
