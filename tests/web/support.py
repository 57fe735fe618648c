"""What the web page's tests share: the API as an administrator, and checks of a page."""

from __future__ import annotations

import json
import re
import ssl
import tempfile
from collections.abc import Sequence
from functools import cache
from http.client import HTTPSConnection
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import BrowserContext, Page, expect

from cluster.slowness import scaled
from h9s.config import ClientConfig
from h9s.gateway.resources import RESOURCES
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import Layout
from tests.builders.pods import pod_document
from tests.kubernetes.faults import run_blocking

TIMEOUT_MS = scaled(60_000)
#: Markup, right-to-left text, and an override of the direction that never ends.
HOSTILE = '<img src=x onerror=alert(1)><b id="injected">&amp;</b> שלום عالم \u202egnp.exe'
#: As the page shows it, outside of editable fields.
HOSTILE_SHOWN = HOSTILE.replace("\u202e", "<U+202E>")
#: What Chromium logs when a connection is refused or breaks.
CONNECTION_ERRORS = r"net::ERR_(CONNECTION|EMPTY_RESPONSE|INCOMPLETE|SSL|SOCKET)|WebSocket connection to"

Document = dict[str, Any]


class Api:
    """The REST API, with the administrator's certificate. All methods block."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        config = ClientConfig.load(layout.admin_config)
        self._tls = ssl.create_default_context(cadata=config.ca.decode())
        with tempfile.NamedTemporaryFile() as file:
            file.write(config.certificate + config.key)
            file.flush()
            self._tls.load_cert_chain(file.name)

    def request(self, method: str, path: str, body: Any = None, *, missing_ok: bool = False) -> Any:
        """The JSON of the answer; None for 404 if `missing_ok`. PATCH is a merge patch."""
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = HTTPSConnection(self._layout.local_api_address, context=self._tls, timeout=scaled(60))
        try:
            content = None if body is None else json.dumps(body)
            connection.request(method, path, content, {"Content-Type": media_type})
            response = connection.getresponse()
            answer = response.read()
        finally:
            connection.close()
        if response.status == 404 and missing_ok:
            return None
        assert response.status < 300, answer
        return json.loads(answer)

    def create(self, manifest: Document, namespace: str = "") -> Document:
        """Create an object of a built-in kind."""
        created: Document = self.request("POST", _collection(manifest, namespace), manifest)
        return created

    def get(self, manifest: Document) -> Any:
        """The current state of an object that the API has returned; None if it is gone."""
        return self.request("GET", path_of(manifest), missing_ok=True)

    def patch(self, manifest: Document, patch: Document) -> Any:
        return self.request("PATCH", path_of(manifest), patch)

    def delete(self, manifest: Document) -> None:
        self.request("DELETE", path_of(manifest))

    def create_user(self, name: str, cluster_role: str, namespace: str = "") -> str:
        """Create a user who has the role in one namespace or everywhere. Return a token."""
        group = "rbac.authorization.k8s.io"
        self.create({"apiVersion": "h9s.io/v1", "kind": "User", "metadata": {"name": name}})
        binding = {
            "apiVersion": f"{group}/v1",
            "kind": "RoleBinding" if namespace else "ClusterRoleBinding",
            "metadata": {"name": name},
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": cluster_role},
            "subjects": [{"apiGroup": group, "kind": "User", "name": name}],
        }
        self.create(binding, namespace)

        async def create_token() -> str:
            async with open_client(self._layout) as client:
                return (await client.access.create_token(name, "")).token

        return run_blocking(create_token())


def path_of(manifest: Document) -> str:
    return f"{_collection(manifest, '')}/{manifest['metadata']['name']}"


def _collection(manifest: Document, namespace: str) -> str:
    version, kind = manifest["apiVersion"], manifest["kind"]
    plural = next(plural for (each, plural), it in RESOURCES.items() if (each, it.kind) == (version, kind))
    namespace = namespace or manifest["metadata"].get("namespace", "")
    scope = f"/namespaces/{namespace}" if namespace else ""
    return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural}"


def deployment(name: str, *, replicas: int = 1, command: Sequence[str] = (), **container: Any) -> Document:
    """A Deployment of the example's web server, or of `command`. Its pods have the label `app=NAME`."""
    main = {"name": "main", "image": "h9s-hello:1", **({"command": list(command)} if command else {})}
    pod = {"terminationGracePeriodSeconds": 1, "containers": [main | container]}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


class Console:
    """Collects console errors, uncaught exceptions, and dialogs such as `alert`."""

    def __init__(self) -> None:
        self._errors: list[str] = []
        self._allowed: list[str] = []

    def watch(self, context: BrowserContext) -> None:
        def on_message(message) -> None:
            if message.type == "error":
                self._errors.append(f"{message.text} ({message.location['url']})")

        def on_dialog(dialog) -> None:
            self._errors.append(f"a dialog opened: {dialog.message}")
            dialog.dismiss()

        context.on("console", on_message)
        context.on("dialog", on_dialog)
        context.on("weberror", lambda event: self._errors.append(event.error.stack or event.error.message))

    def allow(self, pattern: str) -> None:
        """For what Chromium itself logs about a failure that the test causes, such as `status of 401`."""
        self._allowed.append(pattern)

    def unexpected(self) -> list[str]:
        return [error for error in self._errors if not any(re.search(each, error) for each in self._allowed)]


@cache
def _axe_script() -> str:
    script: str = Axe().axe_script
    return script


def check_accessibility(page: Page) -> None:
    """Fail if axe finds anything, or the page is wider than its window."""
    expect(page.locator(".skeleton")).to_have_count(0)
    if not page.evaluate("'axe' in window"):
        page.evaluate(_axe_script())
    results = page.evaluate(
        "axe.run({resultTypes: ['violations'], preload: false}).then(it => it.violations)"
    )
    found = [(each["id"], node["html"], node["failureSummary"]) for each in results for node in each["nodes"]]
    assert not found, found[:5]
    assert page.evaluate("document.documentElement.scrollWidth - innerWidth") <= 0


def check_no_markup(page: Page) -> None:
    """Fail if `HOSTILE` has become elements."""
    assert page.locator("#injected, img[src=x]").count() == 0


def manifest(version: str, kind: str, name: str, **fields: Any) -> Document:
    return {
        "apiVersion": version,
        "kind": kind,
        **fields,
        "metadata": {"name": name, **fields.get("metadata", {})},
    }


def hello_pod(name: str, *containers: dict[str, Any]) -> dict[str, Any]:
    """Return a pod whose containers run the image `h9s-hello`, with the given fields."""
    complete = [{"name": "main", "image": "h9s-hello:1"} | each for each in containers]
    return pod_document(name, *complete, terminationGracePeriodSeconds=1)
