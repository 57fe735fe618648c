"""The factor for time-outs."""

import itertools
import os
from unittest.mock import Mock

import pytest

from cluster import slowness
from h9s.errors import UsageError

uncached = slowness.slowness.__wrapped__


@pytest.mark.parametrize(("seconds", "factor"), [(0.001, 1), (0.028, 1), (0.084, 3)])
def test_it_grows_with_the_time_that_the_work_takes(seconds, factor):
    assert slowness.measure(itertools.count(step=seconds).__next__) == factor


def test_it_is_measured_once_and_handed_to_other_processes(monkeypatch):
    monkeypatch.delenv(slowness.VARIABLE)
    monkeypatch.setattr(slowness, "measure", Mock(side_effect=[2.5, 7]))
    assert (uncached(), os.environ[slowness.VARIABLE], uncached()) == (2.5, "2.5", 2.5)


@pytest.mark.parametrize("text", ["slow", "0", "nan", "inf", "1,5"])
def test_a_variable_without_a_factor_is_refused(text, monkeypatch):
    monkeypatch.setenv(slowness.VARIABLE, text)
    with pytest.raises(UsageError, match="a number of at least 1"):
        uncached()


def test_the_limit_of_a_test_grows_too(request):
    assert request.node.get_closest_marker("timeout").args == (slowness.scaled(600),)
