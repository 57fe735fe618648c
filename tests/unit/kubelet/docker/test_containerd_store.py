"""Pulls and the images' disk with containerd's image store, the default of Docker 29."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from h9s._pb.image_pins_pb2 import PinnedImage, PinnedPlatform
from h9s.api.details import Fault
from h9s.clock import SystemClock
from h9s.kubelet.docker.image_store import image_folder
from h9s.kubelet.docker.images import Images
from h9s.kubelet.docker.registry_answers import fault_of
from h9s.kubelet.images.pinned import PinnedImages
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError
from tests.unit.client.virtual import virtual
from tests.unit.kubelet.docker.containerd_engine import ContainerdEngine, Refusal

IMAGE = "r.example/shop:1"
DIGEST = f"sha256:{'a' * 64}"
LOGIN = Login("r.example", (("username", "ann"),))
HUB_LIMIT = Refusal(429, "You have reached your unauthenticated pull rate limit.")
UNKNOWN = Refusal(400, "the storage bucket was not found")
TEMPORARY = [
    (HUB_LIMIT, Fault.RATE_LIMITED),
    (Refusal(429, "retry-after: 1.2ms, allowed: 44000/minute"), Fault.RATE_LIMITED),
    (Refusal(429, "Rate exceeded"), Fault.RATE_LIMITED),
    (Refusal(429), Fault.RATE_LIMITED),
    (Refusal(503, "service unavailable"), Fault.REGISTRY_FAILING),
    (Refusal(500, "unknown error"), Fault.REGISTRY_FAILING),
    (Refusal(507), Fault.REGISTRY_FAILING),
]


@pytest.fixture(autouse=True)
def nobody_is_logged_in(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))


def images_of(engine):
    return Images(engine, clock=SystemClock())


async def fault_of_pinned(*refusals, digest=DIGEST, logins=()):
    loaded = AsyncMock(platform="linux/amd64", resolve=AsyncMock(return_value=None))
    platforms = [PinnedPlatform(platform="linux/amd64", id=DIGEST)]
    entry = PinnedImage(image=IMAGE, pull_policy="IfNotPresent", digest=digest, platforms=platforms)
    with pytest.raises(ImagePullError) as raised:
        await PinnedImages(images_of(ContainerdEngine(*refusals)), loaded).provide(entry, logins)
    return raised.value.fault


@pytest.mark.parametrize("refusal", [refusal for refusal, _ in TEMPORARY])
async def test_a_pod_runs_its_last_image_while_the_registry_limits_or_fails(refusal):
    found = await images_of(ContainerdEngine(refusal)).ensure(IMAGE, "Always", fallback=Image("sha256:ran"))
    assert found.id == "sha256:ran"
    assert refusal.words in found.warning


@pytest.mark.parametrize("digest", [DIGEST, ""])
@pytest.mark.parametrize(
    ("refusal", "fault"),
    [*TEMPORARY, (UNKNOWN, ""), (Refusal(418), ""), (Refusal(404), Fault.PINNED_IMAGE_GONE)],
)
async def test_a_pinned_image_is_gone_only_if_its_registry_says_so(refusal, fault, digest):
    assert await fault_of_pinned(refusal, digest=digest) == fault


@pytest.mark.parametrize("digest", [DIGEST, ""])
@pytest.mark.parametrize(
    ("with_secret", "without", "fault"),
    [
        (HUB_LIMIT, Refusal(404), Fault.RATE_LIMITED),
        (UNKNOWN, Refusal(404), ""),
        (Refusal(401, "incorrect username or password"), Refusal(404), Fault.PULL_DENIED),
        (Refusal(404), Refusal(403), Fault.PINNED_IMAGE_GONE),
    ],
)
async def test_a_private_image_is_not_gone_because_strangers_do_not_see_it(
    with_secret, without, fault, digest
):
    assert await fault_of_pinned(with_secret, without, digest=digest, logins=[LOGIN]) == fault


@pytest.mark.parametrize(
    ("message", "fault"),
    [
        ('the credentials cannot be read: exec: "docker-credential-pass": executable file not found', ""),
        ('error parsing HTTP 404 response body: invalid character: "404 page not found"', ""),
        (f"failed to copy: could not fetch content descriptor {DIGEST} from remote: not found", ""),
        ("mkdir /var/lib/containerd/tmp: permission denied", ""),
        ("failed to unpack docker.io/library/toomanyrequests:1: no space left on device", ""),
        ("manifest for toomanyrequests:1 not found: manifest unknown", Fault.IMAGE_NOT_FOUND),
        ("unknown: artifact library/toomanyrequests:1 not found", Fault.IMAGE_NOT_FOUND),
        ("no matching manifest for linux/arm64/v8 in the manifest list entries: not found", "WrongPlatform"),
    ],
)
def test_not_everything_that_is_not_found_is_the_image(message, fault):
    assert fault_of(message, "toomanyrequests") == fault


async def busy(engine, seconds=10):
    """Return a puller and its pull that holds all slots."""
    images = images_of(engine)
    large = asyncio.create_task(images.pull("r.example/large:1", ()))
    await asyncio.sleep(seconds)
    return images, large


@virtual
async def test_pulls_wait_for_their_turn_as_long_as_another_one_makes_progress():
    images, large = await busy(ContainerdEngine(layer_seconds=400))
    found = await asyncio.gather(large, images.pull(IMAGE, ()), images.pull("r.example/third:1", ()))
    assert [each.pulled for each in found] == [True] * 3


@virtual
async def test_a_silent_registry_is_noticed_when_the_other_downloads_have_ended():
    engine = ContainerdEngine(layer_seconds=60)
    engine.silent.add("r.example/shop")
    images, large = await busy(engine)
    with pytest.raises(ImagePullError, match="did not respond within 15 s"):
        await images.pull(IMAGE, ())
    assert large.done()


@virtual
async def test_a_pod_that_has_its_last_image_does_not_wait_for_a_turn():
    images, large = await busy(ContainerdEngine(layer_seconds=60))
    found = await images.ensure(IMAGE, "Always", fallback=Image("sha256:ran"))
    assert "busy with other downloads" in found.warning
    assert not large.done()
    await large


@pytest.mark.parametrize(
    ("driver", "config", "expected"),
    [
        ("io.containerd.snapshotter.v1", 'version = 2\nroot = "{0}/moved"\n[grpc]\nroot = "/"', "moved"),
        ("io.containerd.snapshotter.v1", '#root = "{0}/moved"', "default"),
        ("io.containerd.snapshotter.v1", "no TOML", "default"),
        ("io.containerd.snapshotter.v1", None, "default"),
        ("classic", 'root = "{0}/moved"', "docker"),
    ],
)
def test_images_are_measured_where_containerd_keeps_them(tmp_path, monkeypatch, driver, config, expected):
    monkeypatch.setattr("h9s.kubelet.docker.image_store._CONTAINERD_ROOT", str(tmp_path / "default"))
    for name in ("docker", "default", "moved"):
        (tmp_path / name).mkdir()
    if config is not None:
        (tmp_path / "config.toml").write_text(config.format(tmp_path))
    info = {"DockerRootDir": str(tmp_path / "docker"), "DriverStatus": [["driver-type", driver]]}
    assert image_folder(info, tmp_path / "config.toml") == str(tmp_path / expected)
