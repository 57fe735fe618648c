"""Takes the README's screenshots on a temporary cluster: `scripts/screenshots [FOLDER]`."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Literal

from playwright.sync_api import Page, expect

from cluster.browser import chromium, new_context
from h9s.local_cluster.bring_up import Running
from h9s.local_cluster.temporary import temporary_cluster

HERE = Path(__file__).parent
_TIMEOUT_MS = 90_000
_WORKERS = 4


def take_screenshots(page: Page, folder: Path) -> None:
    """Save four pages. `page` is signed in to a cluster of `h9s up` that has shop.yaml."""

    def save(name: str, theme: Literal["light", "dark"]) -> None:
        expect(page.locator(".skeleton")).to_have_count(0)
        page.mouse.move(0, 0)
        page.emulate_media(color_scheme=theme)
        page.screenshot(path=folder / f"{name}.png", animations="disabled")

    page.goto("#/")
    expect(page.get_by_role("list", name="Problems")).to_contain_text("Crashing")
    expect(page.get_by_text("3 of 4 ready")).to_be_visible()
    page.reload()
    expect(page.get_by_text("Used", exact=True)).to_have_count(2)
    expect(page.get_by_text(re.compile(r"r\d leads"))).to_be_visible()
    expect(page.get_by_text("Checking each machine")).to_be_hidden()
    save("overview", "light")

    page.goto("#/object/Deployment/shop/storefront")
    expect(page.get_by_role("heading", level=1)).to_have_text("storefront")
    save("workload", "dark")

    page.goto("#/nodes")
    expect(page.get_by_text(re.compile(r"\d+% used"))).to_have_count(2 * _WORKERS)
    save("nodes", "light")

    page.goto("#/raft")
    page.get_by_role("button", name="Kill the leader").click()
    expect(page.get_by_text(re.compile(r"r\d was killed"))).to_be_visible()
    expect(page.get_by_text("Healthy", exact=True)).to_be_hidden()
    expect(page.get_by_text("Healthy", exact=True)).to_be_visible()
    save("raft", "dark")


def _browse(running: Running, folder: Path) -> None:
    layout = running.cluster.layout
    howbectl = [sys.executable, "-m", "h9s.cli", "--config", str(layout.admin_config)]
    subprocess.run([*howbectl, "apply", "-f", str(HERE / "shop.yaml")], check=True)
    expect.set_options(timeout=_TIMEOUT_MS)
    with chromium() as browser:
        size = {"width": 1440, "height": 900}
        page = new_context(browser, layout.local_api_address, None, viewport=size).new_page()
        page.goto(running.sign_in_link)
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
        take_screenshots(page, folder)


async def _run(state_dir: Path, folder: Path) -> None:
    async with temporary_cluster(state_dir, workers=_WORKERS, gateways=True) as running:
        await asyncio.to_thread(_browse, running, folder)


def main() -> None:
    """The folder is this one by default."""
    folder = Path(sys.argv[1]) if len(sys.argv) > 1 else HERE.parents[1] / "docs" / "screenshots"
    with tempfile.TemporaryDirectory(prefix="h9s-") as scratch:
        asyncio.run(_run(Path(scratch, "state"), folder))
    print(f"the screenshots are in {folder}")


if __name__ == "__main__":
    main()
