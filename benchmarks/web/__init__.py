"""Benchmark web: the page in headless Chromium, on a small real cluster and with a large recorded one."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from playwright.sync_api import Browser, Page

from benchmarks.report import Result, at_most, median, percentile
from benchmarks.web.recording import Gateway, LargeCluster, Recording, record
from benchmarks.web.replay import PAGES, Replay, replaying, show
from cluster.browser import chromium, new_context
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.local_cluster.temporary import temporary_cluster

_CLOCK = SystemClock()
_CHANGES_PER_SECOND = 100
_WRITES_PER_ROUND = 5
#: A new profile opens a new window, which keeps Chromium busy for a while. That is not the page's time.
_WINDOW_MS = 2000
_WINDOW = {"width": 1440, "height": 900}

#: Runs before the page. `shownAt` resolves after the first frame that has the page's content.
_FIRST_PAGE = """
window.shownAt = new Promise((resolve) => {
  const look = () => document.querySelector("main[aria-busy=false]:not(:has(.skeleton)) h1")
    ? setTimeout(() => resolve(performance.now())) : requestAnimationFrame(look);
  requestAnimationFrame(look);
});
"""
#: Creates a pod that nobody schedules. Returns the time from the answer until after the frame that shows it.
_WRITE = """async (name) => {
  const { request } = await import("./core/api.js");
  const path = "/api/v1/namespaces/default/pods";
  const spec = { schedulerName: "none", containers: [{ name: "main", image: "none" }] };
  const shown = new Promise((resolve) => {
    const main = document.querySelector("main");
    const observer = new MutationObserver(() => {
      if (!main.textContent.includes(name)) return;
      observer.disconnect();
      setTimeout(() => resolve(performance.now()));
    });
    observer.observe(main, { subtree: true, childList: true, characterData: true });
  });
  await request(path, { method: "POST", body: { metadata: { name }, spec } });
  const answeredAt = performance.now();
  const shownAt = await shown;
  await request(`${path}/${name}`, { method: "DELETE" });
  return Math.max(shownAt - answeredAt, 0);
}"""
#: The times between frames, and the number of tasks of 50 ms or more.
_FRAMES = """async ([ms, scrolls]) => {
  const gaps = [];
  let longTasks = 0;
  const observer = new PerformanceObserver((list) => (longTasks += list.getEntries().length));
  observer.observe({ type: "longtask" });
  const frame = () => new Promise((resolve) => requestAnimationFrame(() => resolve(performance.now())));
  const start = await frame();
  for (let last = start; last - start < ms; last += gaps.at(-1)) {
    if (scrolls) scrollBy(0, 30);
    gaps.push((await frame()) - last);
  }
  observer.disconnect();
  return { gaps, longTasks };
}"""


@dataclass(frozen=True)
class WebSettings:
    """How often the first page loads; the size of the large cluster, and how long each page shows it."""

    rounds: int = 10
    seconds: float = 10.0
    recorded_nodes: int = 1_000
    recorded_pods: int = 10_000


async def run_web(folder: Path, settings: WebSettings) -> list[Result]:
    """Measure on a cluster as `h9s up` makes it."""
    async with temporary_cluster(folder / "h9s", example=True, gateways=True) as running:
        layout = running.cluster.layout
        gateway = Gateway(layout.local_api_address, ClientConfig.load(layout.admin_config).ca)
        # Playwright's blocking API needs a thread without an event loop.
        return await asyncio.to_thread(_measure, gateway, running.sign_in_link, settings)


def _measure(gateway: Gateway, sign_in_link: str, settings: WebSettings) -> list[Result]:
    session = gateway.request("POST", "/ui/session", {"code": sign_in_link.rpartition("/")[2]})
    gateway = replace(gateway, token=session["token"])
    with chromium() as browser:
        first = [_first_page(browser, gateway) for _ in range(settings.rounds)]
        with _new_page(browser, gateway) as page:
            show(page, PAGES["pods"])
            writes = [
                page.evaluate(_WRITE, f"a-{number:04}")
                for number in range(settings.rounds * _WRITES_PER_ROUND)
            ]
        gateway.request("POST", "/api/v1/namespaces", {"metadata": {"name": "original"}})
        with _new_page(browser, gateway) as page:
            large = _large_cluster(page, record(gateway, "original"), settings)
    return [
        at_most("first page with an empty cache, median", median(first), "ms", 1000),
        at_most("first page with an empty cache, worst", max(first), "ms", 1000),
        at_most("from the answer to a write until it shows, median", median(writes), "ms", 200),
        at_most("from the answer to a write until it shows, worst", max(writes), "ms", 200),
        *large,
    ]


@contextmanager
def _new_page(browser: Browser, gateway: Gateway) -> Iterator[Page]:
    with closing(new_context(browser, gateway.address, gateway.token, viewport=_WINDOW)) as context:
        page = context.new_page()
        page.add_init_script(_FIRST_PAGE)
        yield page


def _first_page(browser: Browser, gateway: Gateway) -> float:
    with _new_page(browser, gateway) as page:
        page.wait_for_timeout(_WINDOW_MS)
        page.goto(PAGES["overview"])
        return float(page.evaluate("shownAt"))


def _large_cluster(page: Page, recording: Recording, settings: WebSettings) -> list[Result]:
    cluster = LargeCluster(recording, nodes=settings.recorded_nodes, pods=settings.recorded_pods)
    size = f"{settings.recorded_pods:,} pods"
    views = [
        *((name, address, False) for name, address in PAGES.items()),
        ("nodes, scrolling", PAGES["nodes"], True),
    ]
    with replaying(page, cluster) as replay:
        page.goto(PAGES["overview"])
        results = [Result(f"{size}: first page, without the gateway's time", page.evaluate("shownAt"), "ms")]
        with _changing(replay):
            for name, address, scrolls in views:
                show(page, address)
                frames = page.evaluate(_FRAMES, [settings.seconds * 1000, scrolls])
                results += [
                    Result(f"{size}, {name}: frames, p99", percentile(frames["gaps"], 99), "ms"),
                    at_most(f"{size}, {name}: longest frame", max(frames["gaps"]), "ms", 50),
                    at_most(f"{size}, {name}: tasks of 50 ms or more", frames["longTasks"], "tasks", 0),
                ]
    return results


@contextmanager
def _changing(replay: Replay) -> Iterator[None]:
    stopped = threading.Event()

    def change() -> None:
        due = _CLOCK.monotonic()
        while not stopped.wait(due - _CLOCK.monotonic()):
            replay.change(1)
            due += 1 / _CHANGES_PER_SECOND

    thread = threading.Thread(target=change)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()
