"""A claim with files on the cluster's disk, for the tests of volumes and backups."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page

from tests.waiting import block_until
from tests.web.support import Api, Document, deployment, manifest

needs_root = pytest.mark.skipif(
    os.geteuid() != 0, reason="pods of plain processes mount volumes only as root"
)


def new_claim(name: str, **spec: str) -> Document:
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return manifest("v1", "PersistentVolumeClaim", name, spec=request | spec)


def used_claim(api: Api, namespace: str) -> Document:
    """The claim `data`, which the Deployment `db` mounts. Its file `note` says "monday"."""
    claim = api.create(new_claim("data"), namespace)
    db = deployment("db", command=["sleep", "1000"], volumeMounts=[{"name": "data", "mountPath": "/mnt"}])
    db["spec"]["template"]["spec"]["volumes"] = [
        {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    ]
    db = api.create(db, namespace)
    block_until(lambda: api.get(db).get("status", {}).get("readyReplicas"))
    note_of(api, namespace).write_text("monday")
    return claim


def note_of(api: Api, namespace: str) -> Path:
    """The file `note` in the present volume of the claim `data`."""
    claim = api.request("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/data")
    volume = api.request("GET", f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")
    return Path(volume["spec"]["local"]["path"], "note")


def own_objects(api: Api, plural: str, namespace: str = "") -> list[Document]:
    scope = f"/namespaces/{namespace}" if namespace else ""
    items: list[Document] = api.request("GET", f"/apis/h9s.io/v1{scope}/{plural}")["items"]
    return items


def fact(page: Page, term: str) -> Locator:
    """The value beside a term."""
    return page.locator(f".facts dt:text-is('{term}') + dd")
