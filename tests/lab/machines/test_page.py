"""The web page reboots and drills an installed machine, which a cluster of `h9s up` cannot do."""

from __future__ import annotations

import json
import re

import pytest
from playwright.sync_api import expect

from cluster.browser import chromium, new_context
from cluster.lab.bare.four_machines import join_commands
from cluster.slowness import scaled
from tests.lab.events.maintenance import await_shutdown, boot_id
from tests.lab.machines.support import installed_laboratory
from tests.web.locators import act, confirm, section, submit

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

ENDED = re.compile("Succeeded|Refused|Failed")


def test_a_worker_is_rebooted_and_drilled_from_the_browser():
    with installed_laboratory(hosts=2) as lab, chromium(lab.address("h1")) as browser:
        said = lab.run("h1", "h9s", "server", "--install", timeout=scaled(300))
        lab.run("h2", "sh", "-c", join_commands(said)[1], timeout=scaled(300))
        sign_in = re.findall(r"https://\S+#(\S+)", lab.run("h1", "howbectl", "web"))[0]
        expect.set_options(timeout=1000 * scaled(240))
        page = new_context(browser, f"{lab.address('h1')}:7404", None).new_page()
        page.goto(f"#{sign_in}")
        expect(page.locator("#connection")).to_have_text("Live")

        before = boot_id(lab, "h2")
        page.goto("#/object/Node/-/h2")
        dialog = act(page, "Reboot", in_menu=True)
        expect(submit(dialog)).to_be_enabled()
        confirm(dialog)
        await_shutdown(lab, "h2", witness="h1")
        lab.start_host("h2")
        expect(section(page, "Reboot of h2")).to_contain_text(ENDED)
        assert "Succeeded" in section(page, "Reboot of h2").inner_text()
        assert boot_id(lab, "h2") != before

        page.goto("#/object/Node/-/h2")
        dialog = act(page, "Drill", in_menu=True)
        dialog.get_by_label("Type h2 to confirm").fill("h2")
        confirm(dialog)
        expect(section(page, "Drill of h2")).to_contain_text(ENDED)
        assert "Succeeded" in section(page, "Drill of h2").inner_text()
        orders = json.loads(lab.run("h1", "howbectl", "get", "maintenances", "-o", "json"))["items"]
        results = [each for order in orders for each in order["status"].get("results", ())]
        # The only server was never away.
        assert [each for each in results if each["name"] == "kubernetes" and each.get("difference")] == []
