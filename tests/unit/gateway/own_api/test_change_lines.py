from __future__ import annotations

import json

from h9s.gateway.own_api.changes import lines


def of_size(size):
    return json.dumps("x" * (size - 2)).encode()


def test_lists_are_cut_into_short_lines_and_a_large_object_has_its_own():
    items = [*[of_size(1000)] * 100, of_size(100_000), of_size(10)]
    found = [json.loads(line) for line in lines.lists("pods", items)]
    assert [len(line["items"]) for line in found] == [65, 35, 1, 1]
    assert [item for line in found for item in line["items"]] == list(map(json.loads, items))


def test_nothing_makes_no_line():
    assert [*lines.lists("pods", []), *lines.changes([], 7)] == []


def test_a_line_names_only_a_revision_that_is_complete_with_it():
    events = [lines.event(revision, "ADDED", "pods", of_size(40_000)) for revision in (5, 5, 6, 9)]
    assert [json.loads(line)["revision"] for line in lines.changes(events, 12)] == [4, 5, 8, 12]
