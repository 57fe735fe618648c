"""Annotations name a pod's volumes by their paths."""

from __future__ import annotations

from typing import Any, cast

import pytest

from h9s.api.backups import backups
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.backups.inventory import Inventory
from tests.builders.backups import claim_with_volume, pod_with_claims
from tests.unit.backups.cluster_state import State


def inventory(*objects):
    return Inventory(cast("Any", State(*objects)))


def notes(wish: str, *mounts: str, key: str = backups.INCLUDED_VOLUMES[0]):
    """As a Compose file has it. A source that is no path is a claim, and none an emptyDir."""
    made = pod_with_claims("notes", annotations={key: wish})
    made.metadata.labels[STACK_LABEL] = "shop"
    for index, (source, target) in enumerate(each.split(":") for each in mounts):
        volume = made.spec.volumes.add(name=f"volume-{index}")
        if source.startswith("/"):
            volume.host_path.path = source
        elif source:
            volume.persistent_volume_claim.claim_name = source
        else:
            volume.empty_dir.SetInParent()
        made.spec.containers[0].volume_mounts.add(name=volume.name, mount_path=target)
    return made


@pytest.mark.parametrize("wish", ["/srv/notes", "/data", " /srv//notes/ ,"])
@pytest.mark.parametrize("above", [[], ["/srv/themes:/themes"]])
def test_a_path_means_the_same_when_a_mount_is_added(wish, above):
    found = inventory(notes(wish, *above, "/srv/notes:/data"))
    assert ([part.source.host_path.path for part in found.parts], found.warnings) == (["/srv/notes"], [])


@pytest.mark.parametrize(
    ("mount", "advice"), [("/srv/notes:/data", "/srv/notes"), (":/data", "/data"), ("/a,b:/data", "/data")]
)
def test_the_advice_names_a_path_that_works(mount, advice):
    [line, *_] = inventory(notes("", mount)).not_covered
    assert line.endswith(f"; to include it, give the pod the annotation h9s.io/backup-volumes={advice}")
    assert len(inventory(notes(advice, mount)).parts) == 1


def test_a_volume_in_memory_is_named_by_its_path_and_gets_no_advice():
    pod = notes("", ":/cache")
    pod.spec.volumes[0].empty_dir.medium = "Memory"
    [line, *_] = inventory(pod).not_covered
    assert line == "the volume at /cache of pod shop/notes: a tmpfs, whose files are only in memory"


def test_a_position_still_acts_and_gets_a_warning():
    found = inventory(notes("volume-0,/srv/typo", "/srv/themes:/themes", "/srv/notes:/data"))
    assert [part.source.host_path.path for part in found.parts] == ["/srv/themes"]
    assert "has no volume '/srv/typo'" in found.warnings[0]
    assert "It now means /srv/themes" in found.warnings[1]


def test_a_claim_is_included_and_excluded_by_its_path():
    assert inventory(*claim_with_volume("nas", nfs=True), notes("/data", "nas:/data")).parts
    assert not inventory(
        *claim_with_volume("a"), notes("/data", "a:/data", key=backups.EXCLUDED_VOLUMES)
    ).parts


def test_a_tmpfs_is_not_among_what_a_backup_lacks():
    pod = notes("", ":/cache")
    pod.spec.volumes[0].empty_dir.medium = "Memory"
    assert "/cache" in str(inventory(pod).not_covered)
    pod.metadata.annotations["h9s.io/tmpfs"] = "/cache:size=1048576"
    assert "/cache" not in str(inventory(pod).not_covered)
