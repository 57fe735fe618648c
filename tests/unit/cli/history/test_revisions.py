from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.cli.errors import format_error
from h9s.cli.history.revisions import format_time, parse_past_options
from h9s.errors import UsageError
from h9s.presentation.history import PointInTime, parse_revision_or_time, parse_time
from h9s.store.history import future_revision_error

NOW = 1_700_000_000.0


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("10m", NOW - 600),
        ("1h30m", NOW - 5400),
        ("2d", NOW - 172_800),
        ("2023-11-14T22:00:00Z", 1_699_999_200),
        ("2023-11-14T23:00:00+01:00", 1_699_999_200),
        ("2023-11-14 22:00:00Z", 1_699_999_200),
    ],
)
def test_times_are_relative_or_absolute(text, seconds):
    assert parse_time(text, now=NOW) == seconds


@pytest.mark.parametrize("text", ["", "yesterday", "10", "10 apples", "2023-13-01T00:00:00Z", "m", "Z"])
def test_an_invalid_time_is_an_error_with_examples(text):
    with pytest.raises(UsageError, match="10m"):
        parse_time(text, now=NOW)


@pytest.mark.parametrize("text", ["-10m", "2033-11-14T22:00:00Z"])
def test_a_future_time_is_refused(text):
    with pytest.raises(UsageError, match="future"):
        parse_time(text, now=NOW)


@given(st.text(max_size=20))
def test_any_text_is_a_time_or_a_usage_error(text):
    try:
        assert 0 < parse_time(text, now=NOW) <= NOW
    except UsageError:
        pass


def test_a_bare_number_is_a_revision():
    assert parse_revision_or_time("812", now=NOW) == PointInTime(revision=812)
    assert parse_revision_or_time("10m", now=NOW) == PointInTime(time=NOW - 600)
    with pytest.raises(UsageError, match="begin at 1"):
        parse_revision_or_time("0", now=NOW)


def test_at_and_at_revision_exclude_each_other():
    assert parse_past_options(None, None, now=NOW).is_now
    assert parse_past_options(7, None, now=NOW) == PointInTime(revision=7)
    with pytest.raises(UsageError, match="not both"):
        parse_past_options(7, "10m", now=NOW)


def test_times_are_formatted_with_their_age():
    assert format_time(NOW - 600, now=NOW) == "2023-11-14T22:03:20Z (10m ago)"


def test_a_resource_version_of_kubectl_is_recognized() -> None:
    assert format_error(future_revision_error(18586762922, 200)).endswith("use its revision: 185")
    for other in (201, 20186762922):
        assert format_error(future_revision_error(other, 200)).endswith("the latest is 200")
