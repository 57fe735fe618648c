"""A small stack, and the controls of the page that edits it."""

from __future__ import annotations

from typing import Any

from playwright.sync_api import Locator, Page, expect

from tests.web.support import Api

PASSWORD = "made-up-password"
#: No pod starts, so the tests need not wait for one.
IDLE = """\
# Our shop.
services:
  web:
    image: h9s-hello:${TAG:-1}
    deploy: {replicas: 0}
    environment:
      DB_PASSWORD: ${DB_PASSWORD}
"""
RUNNING = IDLE.replace("deploy: {replicas: 0}", "entrypoint: [sleep, '3600']\n    stop_grace_period: 1s")


def deploy(api: Api, namespace: str, text: str = IDLE, **stack: Any) -> None:
    stack = {"name": "shop", "variables": {"DB_PASSWORD": PASSWORD}, **stack}
    spec = {"text": text, "namespace": namespace, "stack": stack}
    api.request("POST", "/apis/h9s.io/v1/submissions", {"spec": spec})


def editor(page: Page) -> Locator:
    return page.get_by_role("textbox", name="YAML")


def click(scope: Page | Locator, name: str) -> None:
    scope.get_by_role("button", name=name, exact=True).click()


def review(page: Page) -> Locator:
    click(page, "Review and deploy")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("region", name="Objects")).to_be_visible()
    return dialog
