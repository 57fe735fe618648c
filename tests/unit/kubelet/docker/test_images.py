"""Which image a container gets where its registry does not give one."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest

from h9s.api.details import Details, Fault
from h9s.clock import SystemClock
from h9s.kubelet.docker.images import Images
from h9s.kubelet.images.pinned import digest_of
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import (
    GoneError,
    Image,
    ImagePullError,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from tests.unit.client.virtual import virtual
from tests.unit.kubelet.world import ManualClock

UNREACHABLE = 'Get "https://r.example/v2/": dial tcp: lookup r.example: no such host'
DENIED = "pull access denied for r.example/shop, repository does not exist or may require 'docker login'"
EXPIRED = "unauthorized: authentication required"


class Lines:
    def __init__(self, lines):
        self.lines = lines

    async def json_lines(self):
        for line in self.lines:
            yield line


class Registry:
    """An engine with some images, whose pulls answer these lines, or fail before the first one."""

    def __init__(self, *lines, problem=None, has_image=True, is_silent=False, on_pull=lambda: None):
        self.lines = lines
        self.problem = problem
        self.has_image = has_image
        self.is_silent = is_silent
        self.on_pull = on_pull
        self.pulls = 0

    async def call(self, _operation, *_request):
        if not self.has_image:
            raise GoneError("No such image")
        return {"Id": "sha256:old"}

    @asynccontextmanager
    async def stream(self, _method, path, **_options):
        assert path == "/images/create"
        self.pulls += 1
        self.on_pull()
        if self.is_silent:
            await asyncio.Event().wait()
        if self.problem is not None:
            raise self.problem
        yield Lines(self.lines)


@pytest.fixture(autouse=True)
def nobody_is_logged_in(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))


def images_of(registry, *, allow_cached=True, clock=None):
    return Images(registry, clock=clock or SystemClock(), allow_cached=allow_cached)


def says(message):
    """As engines say it in the middle of an answer."""
    return {"errorDetail": {"message": message}, "error": "as older ones said it"}


REFUSALS = [
    Registry(problem=GoneError(DENIED)),
    Registry(problem=RuntimeFailureError(EXPIRED)),
    Registry(says("manifest for r.example/shop:latest not found: manifest unknown")),
    # It has answered; what broke off after that is a newer image than the one at hand.
    Registry({"status": "Pulling from shop"}, says("dial tcp 192.0.2.1:443: i/o timeout")),
]


@pytest.mark.parametrize("registry", REFUSALS)
async def test_what_a_registry_refuses_is_not_replaced_by_an_older_image(registry):
    with pytest.raises(ImagePullError, match="imagePullPolicy: IfNotPresent") as caught:
        await images_of(registry).ensure("r.example/shop", "Always")
    assert caught.value.waiting_reason == "ErrImagePull"


NO_ANSWERS = [
    RuntimeFailureError(UNREACHABLE),
    RuntimeFailureError('Get "https://r.example/v2/": net/http: TLS handshake timeout'),
    RuntimeFailureError(
        'Get "https://r.example/v2/": net/http: request canceled while waiting for connection '
        "(Client.Timeout exceeded while awaiting headers)"
    ),
    RuntimeFailureError('Head "https://r.example/v2/shop/manifests/latest": read: connection reset by peer'),
    RuntimeFailureError('Get "https://r.example/v2/": EOF'),
    RuntimeFailureError("received unexpected HTTP status: 503 Service Unavailable"),
    RuntimeFailureError("toomanyrequests: You have reached your pull rate limit"),
    RuntimeFailureError(
        "unexpected status from HEAD request to https://r.example/v2/: 429 Too Many Requests"
    ),
    RuntimeFailureError("error parsing HTTP 429 response body: invalid character '<'"),
]


@pytest.mark.parametrize("problem", NO_ANSWERS)
async def test_without_a_registry_the_local_image_is_used_if_that_is_allowed(problem):
    registry = Registry(problem=problem)
    found = await images_of(registry).ensure("r.example/shop", "Always")
    assert (found.id, found.pulled) == ("sha256:old", False)
    assert problem.message in found.warning
    with pytest.raises(ImagePullError, match="cannot pull image"):
        await images_of(registry, allow_cached=False).ensure("r.example/shop", "Always")


async def test_an_unreachable_registry_is_skipped_only_if_there_is_a_local_image():
    clock = ManualClock()
    registry = Registry(
        problem=RuntimeFailureError(UNREACHABLE), on_pull=lambda: setattr(clock, "now", clock.now + 10)
    )
    images = images_of(registry, clock=clock)
    for _ in range(3):
        await images.ensure("r.example/shop", "Always")
    assert registry.pulls == 1
    registry.has_image = False
    with pytest.raises(ImagePullError):
        await images.ensure("r.example/other", "Always")
    assert registry.pulls == 2


async def test_a_registry_that_is_reachable_again_may_refuse_the_image():
    """A connection that is refused costs nothing: nobody goes on with an old image because of it."""
    registry = Registry(problem=RuntimeFailureError("dial tcp 192.0.2.1:443: connect: connection refused"))
    images = images_of(registry, clock=ManualClock())
    assert (await images.ensure("r.example/shop", "Always")).warning
    registry.problem = GoneError(DENIED)
    with pytest.raises(ImagePullError, match="access denied"):
        await images.ensure("r.example/shop", "Always")


async def test_a_registry_that_says_nothing_is_not_reached(monkeypatch):
    monkeypatch.setattr("h9s.kubelet.docker.images._TIMEOUT_SECONDS", 0.0)
    found = await images_of(Registry(is_silent=True)).ensure("r.example/shop", "Always")
    assert "did not respond" in found.warning


@pytest.mark.parametrize(
    "line", [{"errorDetail": {"message": "no space left"}}, {"error": "no space left"}, says("no space left")]
)
async def test_error_detail_has_priority_over_the_older_error_field(line):
    with pytest.raises(ImagePullError, match="no space left"):
        await images_of(Registry(line, has_image=False)).ensure("shop:1", "IfNotPresent")


async def test_an_engine_that_does_not_answer_is_no_problem_of_the_image():
    with pytest.raises(RuntimeUnavailableError):
        await images_of(Registry(problem=RuntimeUnavailableError("away"))).ensure("shop", "Always")


LOGINS = [Login("r.example", (("username", name),)) for name in ("stale", "valid")]


@pytest.mark.parametrize(
    "refusal",
    [
        EXPIRED,
        "error from registry: Your authorization token has expired",
        "unexpected status from HEAD request to https://r.example/v2/shop/manifests/latest: 403 Forbidden",
    ],
)
async def test_a_stale_pull_secret_leads_to_the_next_one_however_the_refusal_is_worded(refusal):
    def refuse_first():
        registry.problem = RuntimeFailureError(refusal) if registry.pulls == 1 else None

    registry: Registry = Registry(on_pull=refuse_first)
    assert (await images_of(registry).ensure("r.example/shop", "Always", LOGINS)).pulled
    assert registry.pulls == 2


async def test_a_failed_pull_tells_what_the_registry_said_to_the_secrets():
    def refuse():
        registry.problem = RuntimeFailureError("token has expired" if registry.pulls < 3 else DENIED)

    registry: Registry = Registry(on_pull=refuse)
    with pytest.raises(
        ImagePullError, match="imagePullSecrets: token has expired; without them: pull access"
    ):
        await images_of(registry).ensure("r.example/shop", "Always", LOGINS)


async def test_a_registry_that_does_not_answer_is_not_asked_with_each_secret():
    registry = Registry(problem=RuntimeFailureError(UNREACHABLE))
    assert (await images_of(registry).ensure("r.example/shop", "Always", LOGINS)).warning
    assert registry.pulls == 1


class Download(Lines):
    """Reports ten times a second for an hour, as an engine with containerd's image store does."""

    async def json_lines(self):
        for step in range(36_000):
            for layer in "ab":
                yield {"id": layer, "status": "Downloading", "progressDetail": {"current": self.lines * step}}
            await asyncio.sleep(0.1)


@pytest.mark.parametrize(
    ("speed", "fallback", "seconds", "outcome"),
    [
        (0, None, 300, "sent nothing"),
        (0, Image("sha256:ran"), 20, "sha256:ran"),
        (1, None, 3600, "pulled=True"),
    ],
)
@virtual
async def test_only_a_pull_that_makes_progress_goes_on(speed, fallback, seconds, outcome):
    registry, loop = Registry(), asyncio.get_running_loop()

    @asynccontextmanager
    async def stream(*_request, **_options):
        yield Download(speed)

    registry.stream, began = stream, loop.time()  # type: ignore[method-assign]
    images = images_of(registry, allow_cached=False)
    pull = images.ensure("r.example/shop", "Always", LOGINS[:1], fallback=fallback)
    assert outcome in str(await asyncio.gather(pull, return_exceptions=True))
    assert loop.time() - began == pytest.approx(seconds, abs=1)


@pytest.mark.parametrize(
    ("inspected", "expected"),
    [
        ({"RepoDigests": ["other@sha256:1", "docker.io/library/shop@sha256:2"]}, "sha256:2"),
        ({"RepoDigests": ["other@sha256:1"], "GraphDriver": {"Name": "overlay2"}}, ""),
        ({"GraphDriver": {"Name": "overlayfs"}}, "sha256:id"),
        ({"Descriptor": {}}, "sha256:id"),
    ],
)
async def test_the_digest_of_an_image_is_known_in_both_image_stores_after_its_tag_has_moved(
    inspected, expected
):
    found = await images_of(AsyncMock(call=AsyncMock(return_value={"Id": "sha256:id", **inspected}))).find(
        "shop"
    )
    assert digest_of(found, "shop:1") == expected


@pytest.mark.parametrize(
    ("answer", "fault"),
    [
        (UNREACHABLE, Fault.REGISTRY_UNREACHABLE),
        (DENIED, Fault.PULL_DENIED),
        (EXPIRED, Fault.PULL_DENIED),
        ("no basic auth credentials", Fault.PULL_DENIED),
        ("manifest for r.example/denied:1 not found: manifest unknown", Fault.IMAGE_NOT_FOUND),
        ("toomanyrequests: You have reached your pull rate limit", Fault.RATE_LIMITED),
        ("failed to unpack r.example/denied:1: no space left on device", ""),
    ],
)
async def test_the_answer_of_a_registry_is_classified(answer, fault):
    images = images_of(Registry(says(answer), has_image=False))
    with pytest.raises(ImagePullError) as raised:
        await images.ensure("r.example/denied:1", "Always")
    assert Details.of_error(raised.value).fault == fault
