"""The comparison with Kubernetes finds what differs, and accepts only what is listed."""

import pytest

from cluster.comparison.cases import Case
from cluster.comparison.differences import compare, load_known, report
from cluster.comparison.servers import Answer

CASE = Case("get: object", "GET", "/")
BODY = {"metadata": {"uid": "1"}, "spec": {"paused": False, "ports": [1]}}
THEIRS = Answer(200, "application/json", [], BODY)


def verdict(**changes):
    return report(
        compare(CASE, THEIRS, THEIRS._replace(**changes)), load_known(), requests=1, show_known=False
    )


@pytest.mark.parametrize(
    ("changes", "path"),
    [
        ({"code": 201}, "code"),
        ({"warnings": ["a"]}, "warnings"),
        ({"content_type": "text/plain"}, "contentType"),
        ({"body": {**BODY, "metadata": {}}}, "body.metadata.uid"),
        ({"body": {**BODY, "spec": {"paused": 0, "ports": [1]}}}, "body.spec.paused"),
        ({"body": {**BODY, "spec": {"paused": False, "ports": [2]}}}, "body.spec.ports[0]"),
    ],
)
def test_a_new_difference_fails(changes, path):
    text, passed = verdict(**changes)
    assert (text.startswith(f"NEW: get: object: {path}: "), passed) == (True, False)


def test_values_that_servers_choose_and_known_differences_pass():
    text, passed = verdict(body={**BODY, "metadata": {"uid": "2", "generation": 1}})
    assert passed
    assert text.endswith("0 equal, 1 with known differences, 0 with new ones")
