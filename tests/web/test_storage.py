"""States of copies and backups that this cluster cannot reach. They are added to what the gateway sends."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict

from playwright.sync_api import expect

from h9s.api.kinds import find_kind
from h9s.api.kubernetes.documents import from_document
from h9s.diagnosis.rules import diagnose
from h9s.gateway.own_api.changes import lines
from tests.unit.diagnosis.objects import snapshot_of
from tests.web.locators import PHONE, REVISION, row
from tests.web.support import HOSTILE, HOSTILE_SHOWN, Document, check_accessibility, check_no_markup, manifest

LONG_AGO = "2020-01-01T00:00:00Z"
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


def add_to_past(page, items: list[Document]) -> None:
    objects = [from_document(each, find_kind(each["kind"])).message for each in items]
    snapshot, uids = snapshot_of(objects, now=time.time()), defaultdict(list)
    for each in objects:
        uids[type(each).__name__, diagnose(each, snapshot)].append(each.metadata.uid)
    line = b"".join(lines.diagnoses(uids)).decode() + json.dumps({"type": "LIST", "items": items})
    page.route(
        re.compile(r"/changes\?.*\bat="), lambda route: route.fulfill(body=f"{line}\n{route.fetch().text()}")
    )


def test_storage_shows_each_copy_and_snapshots(page, api, namespace):
    stale = {"state": "Stale", "staleSince": LONG_AGO, "report": RESYNC}
    items = [
        *volume(namespace, "well", "Replicated", "", {"nodeName": "n2", "state": "Current"}),
        *volume(
            namespace, "db", "Degraded", "only the copy on n1 is up to date", {"nodeName": "n2", **stale}
        ),
        *volume(namespace, "tied", "NoFailover", "n2 is cordoned", {"nodeName": "n2", "state": "Current"}),
        *volume(namespace, "lost", "Unavailable", "it is not mounted", {"nodeName": "gone", **stale}),
    ]
    add_to_past(page, items)
    api.create(manifest("h9s.io/v1", "ClaimSnapshot", "monday", spec={"claimName": "missing"}), namespace)
    page.goto(f"#/storage?namespace={namespace}")
    expect(row(page, "monday")).to_contain_text("Failed")

    query = f"namespace={namespace}&at={page.evaluate(REVISION)}"
    page.goto(f"#/storage?{query}")
    expect(row(page, "well")).to_contain_text("n1: Current, primaryn2: Current")
    expect(row(page, "db")).to_contain_text("n2: StaleResync 40%, 2m left")
    expect(row(page, "tied")).to_contain_text("NoFailover")
    expect(row(page, "lost")).to_contain_text("Its node is not ready")
    expect(row(page, "lost")).not_to_contain_text("40%")
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    row(page, "db").get_by_role("link").click()
    expect(page.get_by_role("definition").filter(has_text="Resync 40%")).to_be_visible()
    page.goto(f"#/?{query}")
    problems = page.get_by_role("list", name="Problems").get_by_role("listitem")
    expect(problems).to_contain_text(["It is not mounted", "Only the copy on n1 is up to date"])
    expect(problems.filter(has_text="is cordoned")).to_be_visible()


def test_backups_show_their_age_and_the_overview_what_is_overdue(page, namespace):
    def own(kind: str, name: str, spec: Document, **status) -> Document:
        metadata = {"uid": name, "creationTimestamp": LONG_AGO}
        return manifest("h9s.io/v1", kind, name, metadata=metadata, spec=spec, status=status)

    times = {
        "lastCompleteTime": LONG_AGO,
        "completeDueTime": "2999-01-01T00:00:00Z",
        "provenDueTime": LONG_AGO,
    }
    target = {"targetName": "other"}
    items = [
        own("BackupTarget", "away", {"url": "/mnt/backups"}, phase="Ready", **times),
        own("ClusterBackup", "first", target, phase="Complete", startTime=LONG_AGO, trial={"number": 1}),
        own("ClusterBackup", "second", target, phase="Complete", trial={"problem": "a pack is damaged"}),
        own("BackupRestore", "undo", {"backupName": "older"}, phase="Planned"),
    ]
    add_to_past(page, items)
    page.goto("#/storage")
    expect(page.get_by_role("table", name="Classes")).to_be_visible()
    query = f"namespace={namespace}&at={page.evaluate(REVISION)}"
    page.goto(f"#/backups?{query}")
    expect(row(page, "away")).to_contain_text(re.compile(r"Overdue.*\d+dNever"))
    for name, label in (("first", "Proven"), ("second", "Trial failed"), ("undo", "Planned")):
        expect(row(page, name)).to_contain_text(label)
    expect(page.get_by_role("button", name="Back up now")).to_have_count(0)
    page.goto(f"#/?{query}")
    expect(page.get_by_role("list", name="Problems")).to_contain_text("A proven backup is overdue: there is")


def test_a_partial_backup_says_what_it_lacks_and_why(page):
    stored = {"type": "Claim", "namespace": "shop", "name": "db", "snapshot": "a", "sizeBytes": 3 << 20}
    lost = {
        "type": "Claim",
        "namespace": "shop",
        "name": "uploads",
        "problem": f"node {HOSTILE} is not ready",
    }
    status = {
        "phase": "Partial",
        "snapshot": "b",
        "startTime": LONG_AGO,
        "objects": 12,
        "parts": [stored, lost],
    }
    metadata = {"uid": "half", "creationTimestamp": LONG_AGO}
    spec = {"targetName": "away"}
    add_to_past(
        page, [manifest("h9s.io/v1", "ClusterBackup", "half", metadata=metadata, spec=spec, status=status)]
    )
    page.goto("#/storage")
    expect(page.get_by_role("table", name="Classes")).to_be_visible()
    page.goto(f"#/object/ClusterBackup/-/half?at={page.evaluate(REVISION)}")
    held = page.get_by_role("table", name="What it holds").locator("tbody tr")
    expect(held).to_have_text([re.compile("Claim shop/db.*3 MiB")])
    expect(page.get_by_role("alert")).to_have_text(
        f"Claim shop/uploads could not be backed up.Node {HOSTILE_SHOWN} is not ready"
    )
    expect(held.get_by_role("button")).to_have_count(0)
    check_no_markup(page)
