"""A pod's token: it is there at the start, is renewed in time, and outlasts outages and restarts."""

from __future__ import annotations

import asyncio
import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import jwt
import pytest

from h9s._pb import access_pb2, core_pb2, volumes_pb2
from h9s.api.access import token_volume
from h9s.client.caches.object_watches import ObjectWatches
from h9s.errors import ForbiddenError, H9sError
from h9s.kubelet.containers.environment import Referenced, TokenSpec
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.pod_workers import run_options_generator
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.volumes import sub_paths, volume_manager
from h9s.kubelet.volumes.payload import File, payload
from h9s.kubelet.volumes.tokens import ServiceAccountTokens
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod


class Issuer(FakeApi):
    """Apiservers that number their tokens."""

    def __init__(self) -> None:
        super().__init__()
        self.asked: list[access_pb2.CreateTokenRequest] = []
        self.refusal: H9sError | None = None

    def _serve(self, server: str, method: Any, request: Any) -> Any:
        if not isinstance(request, access_pb2.CreateTokenRequest):
            return super()._serve(server, method, request)
        if self.refusal is not None:
            raise self.refusal
        self.asked.append(request)
        return access_pb2.CreateTokenResponse(token=f"token-{len(self.asked)}")


class TokenNode(Node):
    api: Issuer

    def __init__(self, tmp_path: Path) -> None:
        super().__init__(tmp_path)
        self.api = Issuer()

    def shown(self, name: str = "token", volume: str = token_volume.NAME) -> str:
        path = self.data_dir / "volumes/uid-1/volumes" / volume / name
        return path.read_text() if path.exists() else ""

    def warnings(self, reason: str) -> list[str]:
        stored = (value for key, value in self.api.objects.objects.items() if key[1] == "Event")
        events = (core_pb2.Event.FromString(each.value.value) for each in stored)
        return [event.message for event in events if event.reason == reason]


@pytest.fixture(autouse=True)
def _without_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linux_mounts, "may_mount", lambda: False)


def admitted(**spec: Any) -> core_pb2.Pod:
    pod = assigned_pod(service_account_name="robot", **spec)
    token_volume.add(pod.spec)
    return pod


def with_own_token(seconds: int = 50) -> core_pb2.Pod:
    pod = assigned_pod()
    token = pod.spec.volumes.add(name="vault").projected.sources.add().service_account_token
    token.path, token.audience, token.expiration_seconds = "token", "vault", seconds
    pod.spec.containers[0].volume_mounts.add(name="vault", mount_path="/vault")
    return pod


@virtual
async def test_a_pod_starts_with_a_bound_token_and_reads_no_config_map(tmp_path: Path):
    node = TokenNode(tmp_path)
    async with node:
        node.put(admitted())
        await until(lambda: bool(node.running()))
        assert (node.shown(), node.shown("namespace")) == ("token-1", "default")
        assert (tmp_path / "volumes/uid-1/volumes" / token_volume.NAME / "ca.crt").exists()
        (asked,) = node.api.asked
        assert (asked.name, asked.namespace, list(asked.audiences)) == ("robot", "default", [])
        assert (asked.bound_object.kind, asked.bound_object.uid) == ("Pod", "uid-1")
        assert "ServiceAccountTokens" in node.node().status.declared_features


@virtual
async def test_a_token_is_renewed_after_four_fifths_of_its_life_until_the_pod_is_gone(tmp_path: Path):
    node, pod = TokenNode(tmp_path), with_own_token()
    async with node:
        node.put(pod)
        await asyncio.sleep(39)
        assert node.shown(volume="vault") == "token-1"
        await until(lambda: node.shown(volume="vault") == "token-2", seconds=5)
        assert (list(node.api.asked[1].audiences), node.api.asked[1].expiration_seconds) == (["vault"], 50)
        node.remove(pod)
        await asyncio.sleep(50)
        assert len(node.api.asked) == 2


@virtual
async def test_a_token_is_renewed_when_the_authorities_change():
    changed: list[str] = []
    async with new_client(Issuer()) as client:
        tokens = ServiceAccountTokens(client, on_change=changed.append)
        running = asyncio.create_task(tokens.run())
        get = partial(tokens.get, admitted(), TokenSpec("", 3600), stored=bytes)
        assert await get() == b"token-1"
        tokens.root_ca("without-token")
        client.use(replace(client.config, ca=b"new"))
        await until(lambda: changed == ["uid-1", "without-token", "uid-1"], seconds=5)
        assert (await get(), tokens.root_ca("uid-1").binary_data["ca.crt"]) == (b"token-2", b"new")
        running.cancel()


@pytest.mark.parametrize(
    ("seconds_left", "refusal", "is_replaced"),
    [(-1, None, True), (-1, ForbiddenError("no"), False), (60, None, False)],
)
@virtual
async def test_a_stored_token_that_has_expired_is_replaced_before_a_container_starts(
    seconds_left: int, refusal: H9sError | None, is_replaced: bool
):
    api = Issuer()
    api.refusal = refusal
    async with new_client(api) as client:
        key = jwt.Key.load("k" * 32, "HS256")
        stored = jwt.encode({"exp": client.clock.wall() + seconds_left}, key).encode()
        tokens = ServiceAccountTokens(client, on_change=lambda _: None)
        found = await tokens.get(admitted(), TokenSpec("", 3600), stored=lambda: stored)
        assert found == (b"token-1" if is_replaced else stored)


@virtual
async def test_a_token_is_renewed_although_another_volume_cannot_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    node, pod = TokenNode(tmp_path), with_own_token(5)
    source = pod.spec.volumes.add(name="other").secret
    source.secret_name, source.optional = "other", True
    pod.spec.containers[0].volume_mounts.add(name="other", mount_path="/other")
    async with node:
        node.put(pod)
        await until(lambda: bool(node.running()))
        monkeypatch.setattr(ObjectWatches, "get", AsyncMock(side_effect=ForbiddenError("no key")))
        await until(lambda: node.shown(volume="vault") == "token-2", seconds=7)
        await until(lambda: node.warnings("FailedMount") == ["no key"])


@virtual
async def test_a_token_that_could_not_be_written_is_written_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(run_options_generator, "_RETRY_SECONDS", 1.0)
    node, pod = TokenNode(tmp_path), with_own_token(5)
    async with node:
        node.put(pod)
        await until(lambda: bool(node.running()))
        with patch.object(volume_manager, "write_payload", side_effect=OSError("the disk is full")):
            await until(lambda: bool(node.warnings("FailedMount")), seconds=7)
        await until(lambda: node.shown(volume="vault") == "token-2", seconds=2)


@virtual
async def test_a_token_outlasts_a_restart_during_an_outage(tmp_path: Path):
    node = TokenNode(tmp_path)
    async with node:
        node.put(admitted())
        await until(lambda: node.phase("web") == "Running")
        await asyncio.sleep(5)
        node.go_away()
        await node.stop()
        await node.start()
        await asyncio.sleep(60)
        assert node.shown() == "token-1"
        node.come_back()
        await until(lambda: node.shown() == "token-2", seconds=60)


@virtual
async def test_a_pod_does_not_wait_for_a_token_that_it_has_not_asked_for(tmp_path: Path):
    node = TokenNode(tmp_path)
    node.api.refusal = ForbiddenError("not today")
    async with node:
        node.put(admitted())
        await until(lambda: bool(node.running() and node.warnings("NoServiceAccountToken")))
        assert "not today" in node.warnings("NoServiceAccountToken")[0]
        assert (node.shown(), node.shown("namespace")) == ("", "default")
        node.api.refusal = None
        await until(lambda: node.shown() == "token-1")


@virtual
async def test_a_pod_waits_for_its_own_token(tmp_path: Path):
    node = TokenNode(tmp_path)
    node.api.refusal = ForbiddenError("no")
    async with node:
        node.put(with_own_token())
        await until(lambda: bool(node.warnings("FailedMount")))
        assert not node.running()
        node.api.refusal = None
        await until(lambda: bool(node.running()) and node.shown(volume="vault") == "token-1")


@virtual
async def test_where_nothing_can_be_mounted_the_pod_runs_and_an_event_says_why(tmp_path: Path):
    node = TokenNode(tmp_path)
    node.runtime.has_own_files = False
    async with node:
        node.put(admitted())
        await until(lambda: bool(node.running() and node.warnings("NoServiceAccountToken")))
        assert "only as root" in node.warnings("NoServiceAccountToken")[0]
        assert [config.mounts for config in node.runtime.configs.values()] == [()]
        assert not node.api.asked


@virtual
async def test_without_root_a_user_and_an_fs_group_do_not_fail_the_pod(tmp_path: Path):
    node, pod = TokenNode(tmp_path), admitted()
    pod.spec.security_context.fs_group = pod.spec.security_context.run_as_user = 4321
    async with node:
        node.put(pod)
        await until(lambda: bool(node.running()))
        found = (tmp_path / "volumes/uid-1/volumes" / token_volume.NAME / "token").stat()
        assert (found.st_mode & 0o777, found.st_uid, found.st_gid) == (0o644, os.geteuid(), os.getegid())


@pytest.mark.parametrize(
    ("of_pod", "of_second", "expected"),
    [
        ({}, None, File(b"t", 0o644)),
        ({"run_as_user": 7}, None, File(b"t", 0o600, 7)),
        ({"run_as_user": 7}, 8, File(b"t", 0o644)),
        ({"fs_group": 9}, 8, File(b"t", 0o600)),
    ],
)
def test_a_token_is_private_if_the_pod_has_one_user_or_a_group(
    of_pod: dict[str, int], of_second: int | None, expected: File
):
    pod = admitted()
    for name, value in of_pod.items():
        setattr(pod.spec.security_context, name, value)
    second = pod.spec.containers.add(name="second")
    if of_second is not None:
        second.security_context.run_as_user = of_second
    volume: volumes_pb2.Volume = pod.spec.volumes[0]
    files = payload(volume, pod, Referenced(tokens={TokenSpec("", 3607): b"t"}), Allocatable())
    assert files["token"] == expected


def test_a_read_only_volume_above_the_token_gets_a_mount_point_only_if_it_is_the_pods(tmp_path: Path):
    token, outer = Mount("/anywhere", token_volume.PATH), Mount(str(tmp_path), "/run/secrets", True)
    assert sub_paths.prepare_token_mount(token, [token], own=[token])
    assert not sub_paths.prepare_token_mount(token, [outer, token], own=[token])
    assert not list(tmp_path.iterdir())
    assert sub_paths.prepare_token_mount(token, [outer, token], own=[outer, token])
    assert (tmp_path / "kubernetes.io/serviceaccount").is_dir()
