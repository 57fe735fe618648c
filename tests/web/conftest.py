"""One cluster of plain processes and one browser for all tests of the web page."""

from __future__ import annotations

import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Browser, Page, expect

from cluster.browser import chromium, chromium_path, new_context
from h9s.clock import system_random
from h9s.local_cluster.bring_up import bring_up
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import RequestedSettings
from h9s.programs.progress import NoProgress
from tests.kubernetes.faults import Faults, run_blocking
from tests.web.support import TIMEOUT_MS, Api, Console

WORKERS = 2


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    if chromium_path() is None and os.environ.get("CI") != "true":
        pytest.skip("Chromium is missing: apt-get install chromium, or name it in H9S_CHROMIUM")
    expect.set_options(timeout=TIMEOUT_MS)
    with chromium() as started:
        yield started


@pytest.fixture(scope="session")
def cluster(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """As `h9s up` makes it: r1 to r3, g1 to g3, n1 and n2, and the Deployment `hello` in `default`."""
    state_dir = tmp_path_factory.mktemp("web") / "state"
    base_port = find_base_port(workers=WORKERS, rng=system_random())
    requested = RequestedSettings(base_port, WORKERS, "process", gateways=True)
    try:
        yield run_blocking(bring_up(state_dir, requested, example=True, progress=NoProgress())).cluster
    finally:
        take_down(Layout(state_dir))


@pytest.fixture(scope="session")
def api(cluster: LocalCluster) -> Api:
    return Api(cluster.layout)


@pytest.fixture(scope="session")
def token(api: Api) -> str:
    """Of the user `ada`, who may do everything."""
    return api.create_user("ada", "cluster-admin")


@pytest.fixture
def namespace(api: Api) -> Iterator[str]:
    """A new namespace, which is deleted after the test."""
    name = f"test-{uuid.uuid4().hex[:8]}"
    api.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    yield name
    api.request("DELETE", f"/api/v1/namespaces/{name}", missing_ok=True)


@pytest.fixture
def console() -> Console:
    """The errors of this test's pages. Any that the test has not allowed fails it."""
    return Console()


@pytest.fixture
def open_page(browser: Browser, cluster: LocalCluster, console: Console, namespace: str):
    """`open_page(token, address=…, **context_options)`: a blank page in a profile of its own.

    Pages close before the namespace is deleted.
    """
    with ExitStack() as stack:

        def open_one(token: str | None, *, address: str = "", **options) -> Page:
            context = new_context(browser, address or cluster.layout.local_api_address, token, **options)
            stack.callback(context.close)
            context.set_default_timeout(TIMEOUT_MS)
            console.watch(context)
            return context.new_page()

        yield open_one
        unexpected = console.unexpected()
    assert not unexpected


@pytest.fixture
def page(open_page, token: str) -> Page:
    """Signed in as `ada`. Begin with `page.goto("#/pods")`."""
    opened: Page = open_page(token)
    return opened


@pytest.fixture
def faults(cluster: LocalCluster, namespace: str) -> Iterator[Faults]:
    """Kills and freezes processes. After the test, all run again."""
    made = Faults(cluster)
    yield made
    made.repair()
