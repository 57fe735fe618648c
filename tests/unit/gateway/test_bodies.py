"""Most bodies are parsed only once, and yet no duplicate key or deep nesting goes unnoticed."""

import pytest

from h9s.gateway.bodies import parse_json
from h9s.gateway.status import StatusError


@pytest.mark.parametrize(
    ("body", "duplicates"),
    [
        (rb'{"a": "\"", "b": {"a": 1e30}}', ()),
        (rb'{"a": 1, "a": 2}', ("a",)),
        (rb'{"a": 1, "\u0061": 2}', ("a",)),
        (rb'{"a": 1, "a": "\u0022\u0022"}', ("a",)),
        (rb'{"a": [{"b": "\"", "b": "\""}]}', ("a[0].b",)),
    ],
)
def test_duplicate_keys_are_found(body, duplicates):
    assert parse_json(body).duplicates == duplicates


def test_a_value_may_be_100_levels_deep():
    assert parse_json(b"[" * 100 + b"1" + b"]" * 100).value
    with pytest.raises(StatusError, match="100 levels"):
        parse_json(b"[" * 101 + b"1" + b"]" * 101)
