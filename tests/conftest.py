"""What all tests share: which need a Docker Engine, and where manifests from outside are."""

from __future__ import annotations

import functools
import gc
import heapq
import itertools
import os
import shutil
import signal
from collections import defaultdict
from collections.abc import Callable, Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from cluster.shared import shared_folder
from cluster.slowness import scaled, slowness
from h9s.local_cluster.ports import PORTS, PORTS_VARIABLE
from h9s.machine_parts.images.engine import EngineError, engine_version

ROOT = Path(__file__).resolve().parents[1]

# How long an example takes says more of the machine than of the code.
settings.register_profile("any machine", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any machine")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the project's own options."""
    parser.addoption("--slow", action="store_true", help="also run the tests that are marked as slow")
    parser.addoption("--qemu", action="store_true", help="give all guests Debian's kernel, in QEMU")
    parser.addoption("--slowest-files", type=int, default=0, metavar="N", help="show the N slowest files")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out slow tests, unless they are asked for, and give each test more time on a slow machine."""
    for item in items:
        own = item.get_closest_marker("timeout")
        seconds = own.args[0] if own else config.getoption("timeout") or config.getini("timeout")
        options = own.kwargs if own else {}
        item.add_marker(pytest.mark.timeout(scaled(float(seconds)), **options), append=False)
    slow = [item for item in items if item.get_closest_marker("slow")]
    if slow and not config.getoption("slow"):
        config.hook.pytest_deselected(items=slow)
        items[:] = [item for item in items if not item.get_closest_marker("slow")]


def pytest_configure() -> None:
    """Prepare what the processes that tests start inherit."""
    # Measured before any test runs, and only once for all workers.
    slowness()
    # A shell starts its background jobs deaf to SIGINT, and so would be all that the tests start.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # Howbelets link logs in their data directories, not in this machine's /var/log.
    os.environ["H9S_LOG_DIR"] = "log"
    # Whatever their addresses are, they leave the images of this machine's engine alone.
    os.environ["H9S_IMAGE_GC_SCOPE"] = "pulled"
    # Tests that run at the same time take no port that another has found free.
    if worker := os.environ.get("PYTEST_XDIST_WORKER"):
        share = len(PORTS) // int(os.environ["PYTEST_XDIST_WORKER_COUNT"])
        first = PORTS.start + share * int(worker.removeprefix("gw"))
        os.environ[PORTS_VARIABLE] = f"{first}-{first + share}"


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from walking through all modules and tests again and again. That takes a
    third of the time of collecting, and later stops a test for tenths of a second."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        # About as seldom as in daemons.
        gc.set_threshold(10_000, 5, 100)
        gc.enable()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Say in which files the time went, their fixtures included."""
    seconds: defaultdict[str, float] = defaultdict(float)
    for report in itertools.chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.nodeid.partition("::")[0]] += report.duration
    for file in heapq.nlargest(config.getoption("slowest_files"), seconds, key=seconds.__getitem__):
        terminalreporter.write_line(f"{seconds[file]:6.0f} s  {file}")


@functools.cache
def _docker_problem() -> str:
    """Why Docker tests cannot run here; "" if they can."""
    if os.environ.get("H9S_DOCKER_MISSING"):
        return os.environ["H9S_DOCKER_MISSING"]
    try:
        engine_version()
    except EngineError as error:
        return error.message
    return ""


@functools.cache
def _lab_problem() -> str:
    """Why there can be no laboratory here; "" if there can."""
    if os.environ.get("H9S_NETWORK_MISSING"):
        return os.environ["H9S_NETWORK_MISSING"]
    if os.geteuid() != 0:
        return "only root may make hosts, links and rules"
    missing = [one for one in ("dockerd", "nft", "ip", "nsenter", "unshare") if shutil.which(one) is None]
    return f"{', '.join(missing)} not found; scripts/test network installs what it can" if missing else ""


def _pebble_problem() -> str:
    return "" if shutil.which("pebble") else "there is none (apt install pebble)"


def _bind_problem() -> str:
    found = shutil.which("named", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
    return "" if found else "there is none (apt install bind9)"


def _haproxy_problem() -> str:
    """Why requests cannot be taken from outside here; "" if they can."""
    if shutil.which("haproxy", path=f"{os.environ.get('PATH', '')}:/usr/sbin"):
        return ""
    return os.environ.get("H9S_NETWORK_MISSING") or "it is not installed; scripts/test ingress installs it"


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip tests of Docker, HAProxy and several hosts, with the reason, where they cannot run; in CI that
    is a failure."""
    needs: dict[str, tuple[str, Callable[[], str]]] = {
        "docker": ("a Docker Engine", _docker_problem),
        "lab": ("a laboratory", _lab_problem),
        "haproxy": ("HAProxy", _haproxy_problem),
        "bind": ("BIND", _bind_problem),
        "pebble": ("pebble", _pebble_problem),
    }
    for marker, (what, problem_of) in needs.items():
        if item.get_closest_marker(marker) is None or not (problem := problem_of()):
            continue
        if os.environ.get("CI") == "true":
            pytest.fail(f"needs {what}: {problem}", pytrace=False)
        pytest.skip(f"needs {what}: {problem}")


@pytest.fixture(scope="session", autouse=True)
def _own_kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep all programs that tests start away from the user's kubeconfig."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", str(tmp_path_factory.mktemp("kube") / "config"))
        yield


@pytest.fixture(scope="session")
def shared_manifests() -> Path:
    """Kubernetes' own example manifests, which are not part of this repository."""
    folder = shared_folder() / "manifests"
    if not folder.is_dir():
        pytest.skip(
            f"needs the manifests in {folder}, which is absent; cluster/examples covers the same ground"
        )
    return folder


@pytest.fixture(scope="session")
def examples() -> Path:
    """The example manifests of this repository."""
    return ROOT / "cluster" / "examples"
