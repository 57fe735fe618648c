"""A Compose file can state the size of a volume, and a deploy never asks for less than it has."""

from __future__ import annotations

import pytest

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import replication
from h9s.stacks.deploying.plan import Present, plan_deploy
from h9s.stacks.members import Stack
from tests.unit.compose.conversions import objects
from tests.unit.compose.projects import Converted, refusal, web


def named(volume: str, mount: str = "'db:/db'", *lines: str) -> str:
    return web(f"volumes: [{mount}]", *lines, top=f"volumes: {{db: {volume}, other: {{}}}}")


def requests(found: Converted) -> dict[str, str]:
    claims = found.all("PersistentVolumeClaim")
    return {each["metadata"]["name"]: each["spec"]["resources"]["requests"]["storage"] for each in claims}


@pytest.mark.parametrize(
    ("text", "claim", "size"),
    [
        (named("{}"), "db", "1Gi"),
        (named("{x-h9s-size: 20g}"), "db", "20Gi"),
        (named("{x-h9s-size: 1.5GiB, name: real}"), "real", "1536Mi"),
        (named("{x-h9s-size: 100M}"), "db", "100Mi"),
        (named("{x-h9s-size: ''}"), "db", "1Gi"),
        (named("{x-h9s-size: 2g}", "{type: volume, source: db, target: /db/, x-h9s-size: 3g}"), "db", "3Gi"),
        (named("{}", "{type: volume, target: /db, x-h9s-size: 3g}"), "web-volumes", "3Gi"),
        (named("{}", "{type: bind, source: ./db, target: /db, x-h9s-size: 3g}"), "folder-db", "3Gi"),
    ],
)
def test_the_claim_asks_for_the_stated_size(text, claim, size):
    found = Converted(text)
    assert requests(found)[claim] == size
    assert not [each for each in found.warnings if "size" in each]


@pytest.mark.parametrize(
    "text",
    [named("{x-h9s-sise: 20g}"), named("{x-h9s_size: 20g}"), named("{}", "'db:/db'", "x-h9s-size: 20g")],
)
def test_a_mistyped_or_misplaced_size_gets_a_warning(text):
    (warning,) = Converted(text).warnings
    assert "h9s has only the extension x-h9s-size" in warning


def test_the_extensions_of_others_get_none():
    assert not Converted(named("{x-size: 20g}", "'db:/db'", "x-note: mine")).warnings


def test_other_volumes_keep_the_default():
    found = Converted(named("{x-h9s-size: 20g}", "'db:/db', 'other:/other'"))
    assert requests(found) == {"db": "20Gi", "other": "1Gi"}


def test_the_size_of_dockers_driver_counts_but_is_no_limit():
    found = Converted(named("{driver_opts: {size: 5G}}"))
    assert requests(found) == {"db": "5Gi"}
    (warning,) = found.warnings
    assert "not a limit" in warning


@pytest.mark.parametrize(
    "text",
    [
        named("{x-h9s-size: 2g, external: true}"),
        named("{x-h9s-size: 2g, driver_opts: {type: nfs, o: addr=192.0.2.1, device: ':/a'}}"),
        named("{x-h9s-size: 2g}", "'db:/db'", "deploy: {mode: global}"),
        named("{}", "{type: bind, source: /srv/db, target: /db, x-h9s-size: 2g}"),
    ],
)
def test_a_size_that_cannot_count_gets_a_warning(text):
    found = Converted(text)
    assert "2Gi" not in requests(found).values()
    assert any("x-h9s-size" in each and "ignored" in each for each in found.warnings)


@pytest.mark.parametrize(
    ("size", "cause"), [("big", "not a size"), ("-1", "not a size"), ("16t", "at most"), ("20", "a unit")]
)
def test_a_wrong_size_is_refused(size, cause):
    message = refusal(named(f"{{x-h9s-size: {size}}}"))
    assert cause in message
    assert "volumes.db.x-h9s-size" in message


@pytest.mark.parametrize(
    ("stated", "requested", "capacity", "expected"),
    [
        ("20g", "1Gi", "4Gi", "20Gi"),
        ("''", "1Gi", "4Gi", "1Gi"),
        ("''", "20Gi", "40Gi", "20Gi"),
        ("2g", "20Gi", "", "20Gi"),
        ("2g", "9Ti", "4Gi", "4Gi"),
    ],
    ids=["raised", "grown", "no longer stated", "lowered on a local volume", "never got"],
)
def test_a_deploy_enlarges_a_claim_and_never_shrinks_it(stated, requested, capacity, expected):
    def is_claim(each: object) -> bool:
        return isinstance(each, PersistentVolumeClaim)

    (claim,) = filter(is_claim, objects(named("{}")))
    claim.spec.resources.requests["storage"] = requested
    if capacity:
        claim.status.capacity["storage"] = capacity
        claim.status.conditions.add(type=replication.CONDITION)
    wanted = objects(named(f"{{x-h9s-size: {stated}}}"))
    present = Present([claim if is_claim(each) else None for each in wanted], [claim], [])
    plan = plan_deploy(Stack("shop", "shop"), wanted, present, inactive=(), prune=False, now=0)
    (planned,) = filter(is_claim, (step.message for step in plan.steps))
    assert isinstance(planned, PersistentVolumeClaim)
    assert planned.spec.resources.requests["storage"] == expected
