"""Somebody in the office who uses the twelve stacks."""

from __future__ import annotations

import json

from tests.lab.installation.ledger import MARK
from tests.lab.installation.support import await_equal
from tests.waiting import expiring

SCRAPED = ["admin", "docs", "media", "notes", "scans", "shop", "shop", "whoami", "wiki"]


class Visitor:
    """Signs in once, and knows what each address has to answer."""

    def __init__(self, site, cookies):
        self.site, self.at, self.cookies = site, site.lab.address(site.machines[0]), str(cookies)
        self.written: list[str] = []

    def sign_in(self):
        form = ("-c", self.cookies, "-d", "username=ann&password=made-up")
        await_equal(lambda: self.site.ask("auth", *form, at=self.at, path="/oauth2/sign_in")[0], 302)

    def write(self, text):
        for host in ("wiki", "scans", "notes"):
            await_equal(
                lambda host=host: self.site.ask(host, "-b", self.cookies, "-d", text, at=self.at)[0], 200
            )
        self.written.append(text)

    def await_answers(self):
        """Return the seconds until all answers are right at once."""
        member, written = ("-b", self.cookies), "\n".join(self.written)
        expected = {
            ("http", "whoami"): (200, self.site.office),
            ("https", "whoami", "-H", "X-Real-Ip: 10.0.0.1"): (200, self.site.office),
            ("http", "admin"): (200, "admin"),
            ("http", "inner"): (403, "Forbidden"),
            ("http", "wiki"): (401, "Unauthorized"),
            ("http", "wiki", *member): (200, f"ann\n{written}"),
            ("http", "scans"): (401, "Unauthorized"),
            ("http", "scans", *member): (200, written),
            ("http", "media"): (200, written),
            ("http", "notes"): (200, written),
            ("http", "shop"): (200, "1\nin stock"),
            ("http", "stock"): (404, "404 page not found"),
            ("http", "docs"): (404, "404 page not found"),
            ("https", "docs"): (401, "401 Unauthorized"),
            ("https", "docs2", "-u", "ann:made-up"): (200, "admin"),
        }

        def ask(*request, scheme):
            status, text = self.site.ask(*request, scheme=scheme, at=self.at, seconds=expiring(5))
            return status, "\n".join(line for line in text.splitlines() if not line.startswith(MARK))

        def first_wrong():
            answers = ((key, ask(*key[1:], scheme=key[0])) for key in expected)
            return next((each for each in answers if each[1] != expected[each[0]]), None)

        return await_equal(first_wrong, None)

    def discovered(self):
        """What Prometheus and Traefik have made of their sockets."""
        await_equal(
            lambda: self.site.targets("containers", "stack", at=self.at), [(it, "up") for it in SCRAPED]
        )
        raw = json.loads(self.site.ask("traefik", at=self.at, path="/api/rawdata")[1])
        ports = {
            name: [it.rpartition(":")[2] for it in each.get("serverStatus", ())]
            for name, each in raw["services"].items()
        }
        return (
            self.site.targets("containers", "container", "port", at=self.at),
            raw["routers"],
            raw["middlewares"],
            ports,
        )
