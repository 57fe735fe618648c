"""The copies of volumes. This cluster has no DRBD, so they are added to what the gateway sends."""

from __future__ import annotations

import json
import re

from playwright.sync_api import expect

from tests.web.support import Document, check_accessibility
from tests.web.test_see import LONG_AGO, PHONE, REVISION, manifest, row

RESYNC = {"connection": "SyncTarget", "percentDone": 40, "secondsLeft": 150}


def volume(namespace: str, name: str, phase: str, message: str, peer: Document) -> list[Document]:
    condition = {"type": "Replicated", "reason": phase, "message": message}
    claim = manifest(
        "v1",
        "PersistentVolumeClaim",
        name,
        metadata={"namespace": namespace, "uid": name, "creationTimestamp": LONG_AGO},
        spec={"volumeName": f"pv-{name}", "storageClassName": "replicated"},
        status={"phase": "Bound", "capacity": {"storage": "1Gi"}, "conditions": [condition]},
    )
    status = {"primary": "n1", "phase": phase, "copies": [{"nodeName": "n1", "state": "Current"}, peer]}
    return [claim, manifest("h9s.io/v1", "ReplicatedVolume", f"pv-{name}", status=status)]


def test_storage_shows_each_copy_and_snapshots(page, api, namespace):
    stale = {"state": "Stale", "staleSince": LONG_AGO, "report": RESYNC}
    items = [
        *volume(namespace, "well", "Replicated", "", {"nodeName": "n2", "state": "Current"}),
        *volume(namespace, "db", "Degraded", "only the copy on n1 is current", {"nodeName": "n2", **stale}),
        *volume(namespace, "lost", "Unavailable", "it is not mounted", {"nodeName": "gone", **stale}),
    ]
    line = json.dumps({"type": "LIST", "items": items})
    page.route(
        re.compile(r"/changes\?.*\bat="), lambda route: route.fulfill(body=f"{line}\n{route.fetch().text()}")
    )
    api.create(manifest("h9s.io/v1", "ClaimSnapshot", "monday", spec={"claimName": "missing"}), namespace)
    page.goto(f"#/storage?namespace={namespace}")
    expect(row(page, "monday")).to_contain_text("Failed")

    query = f"namespace={namespace}&at={page.evaluate(REVISION)}"
    page.goto(f"#/storage?{query}")
    expect(row(page, "well")).to_contain_text("n1: Current, primaryn2: Current")
    expect(row(page, "db")).to_contain_text("n2: StaleResync 40%, 2m left")
    expect(row(page, "lost")).to_contain_text("Its node is not ready")
    expect(row(page, "lost")).not_to_contain_text("40%")
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    row(page, "db").get_by_role("link").click()
    expect(page.get_by_role("definition").filter(has_text="Resync 40%")).to_be_visible()
    page.goto(f"#/?{query}")
    problems = page.get_by_role("list", name="Problems").get_by_role("listitem")
    expect(problems).to_contain_text(["It is not mounted", "Only the copy on n1 is current"])
