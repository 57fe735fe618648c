"""The page with 1,000 nodes and 10,000 pods. `scripts/bench web` measures its frames; these tests measure
the processor time of its thread, which other programs on the machine hardly change."""

from __future__ import annotations

from playwright.sync_api import expect

from benchmarks.web.recording import Gateway, LargeCluster, record
from benchmarks.web.replay import PAGES, replaying, show
from cluster.slowness import scaled
from h9s.config import ClientConfig
from tests.web.support import TIMEOUT_MS, check_accessibility

#: The page draws 20 times a second, so 100 changes a second are 5 for each draw.
PODS_PER_DRAW = 5
DRAWS = 6
#: A draw needs a fraction of this processor time, unless it does work for each row that is not shown.
COSTLY_DRAW_MS = scaled(50)
#: Resolves after the frame that shows the revision.
DRAWN = """async ([revision, ms]) => {
  const { cluster } = await import("./cluster/state.js");
  const { sleep } = await import("./core/async.js");
  const timeout = AbortSignal.timeout(ms);
  while (cluster.revision < revision) {
    timeout.throwIfAborted();
    await sleep(10);
  }
  await sleep(50);
  await new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn)));
  return cluster.all("Pod").length;
}"""


def test_every_list_draws_only_what_is_in_view(page, cluster, token, namespace):
    layout = cluster.layout
    gateway = Gateway(layout.local_api_address, ClientConfig.load(layout.admin_config).ca, token)
    large = LargeCluster(record(gateway, namespace), nodes=1_000, pods=10_000)
    tools = page.context.new_cdp_session(page)
    tools.send("Performance.enable", {"timeDomain": "threadTicks"})

    def processor_ms():
        metrics = tools.send("Performance.getMetrics")["metrics"]
        return 1000 * next(each["value"] for each in metrics if each["name"] == "TaskDuration")

    with replaying(page, large) as replay:
        costs, elements = {}, {}
        for name, address in PAGES.items():
            show(page, address)
            samples = []
            for _ in range(DRAWS):
                before = processor_ms()
                assert page.evaluate(DRAWN, [replay.change(PODS_PER_DRAW), round(TIMEOUT_MS)]) >= 9_950
                samples.append(processor_ms() - before)
            # Each sample has a draw. Other programs only add to it, by taking the processor's caches.
            costs[name] = min(samples)
            elements[name] = page.evaluate("document.querySelectorAll('*').length")
        assert 0 < min(costs.values()) <= max(costs.values()) < COSTLY_DRAW_MS, costs
        assert max(elements.values()) < 3_000, elements

        show(page, PAGES["nodes"])
        page.get_by_role("link", name="node-0000").focus()
        page.keyboard.press("End")
        expect(page.locator(".nodes-card h2 a:focus")).to_be_in_viewport()
        expect(page.get_by_role("link", name="node-0999")).to_be_visible()
        expect(page.get_by_role("link", name="node-0000")).to_have_count(0)
        check_accessibility(page)
