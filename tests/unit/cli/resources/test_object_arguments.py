from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.api.kinds import KINDS, Kind
from h9s.cli.resources.object_arguments import (
    parse_named_arguments,
    parse_object_argument,
    parse_object_arguments,
)
from h9s.errors import H9sError, InvalidError, UsageError


def _names(*arguments: str) -> list[tuple[str, str]]:
    return [(target.kind.kind, target.name) for target in parse_object_arguments(arguments)]


ALL = [
    ("Pod", ""),
    ("ReplicationController", ""),
    ("Service", ""),
    ("DaemonSet", ""),
    ("Deployment", ""),
    ("ReplicaSet", ""),
    ("StatefulSet", ""),
    ("HorizontalPodAutoscaler", ""),
    ("CronJob", ""),
    ("Job", ""),
]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["pods"], [("Pod", "")]),
        (["po", "a", "b"], [("Pod", "a"), ("Pod", "b")]),
        (["deploy,rs"], [("Deployment", ""), ("ReplicaSet", "")]),
        (["pod/a", "deploy/b"], [("Pod", "a"), ("Deployment", "b")]),
        (["Deployment.apps/b"], [("Deployment", "b")]),
        (["pods", "a", "a"], [("Pod", "a")]),
        (["all"], ALL),
        (["pods,all"], ALL),
    ],
)
def test_kinds_and_names(arguments: list[str], expected: list[tuple[str, str]]) -> None:
    assert _names(*arguments) == expected


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ([], "specify a kind"),
        (["pod/a", "b"], "write all arguments as KIND/NAME"),
        (["pod/"], "not of the form KIND/NAME"),
        (["/a"], "not of the form KIND/NAME"),
        (["pod/a/b"], "not of the form KIND/NAME"),
        (["pods,"], "a kind is missing"),
        (["pods,deploy/a"], "only one kind"),
        (["pods", ""], "must not be empty"),
    ],
)
def test_invalid_targets_are_refused(arguments: list[str], words: str) -> None:
    with pytest.raises(UsageError, match=words):
        parse_object_arguments(arguments)


def test_an_unknown_kind_comes_with_a_suggestion() -> None:
    with pytest.raises(InvalidError, match="unknown kind 'deploymnet', did you mean 'Deployment'"):
        parse_object_arguments(["deploymnet"])


def test_parse_target_accepts_one_object() -> None:
    with pytest.raises(UsageError, match="specify the pod"):
        parse_named_arguments(["pods"])
    with pytest.raises(UsageError, match="specify one object, not 2: pod/a, pod/b"):
        parse_object_argument(["pod", "a", "b"])


@given(st.lists(st.text(st.sampled_from("pods/,.a"), max_size=8), max_size=4))
def test_any_arguments_are_parsed_or_a_usage_error(arguments: list[str]) -> None:
    try:
        targets = parse_object_arguments(arguments)
    except H9sError:
        return
    assert targets
    assert len(targets) == len(set(targets))


@given(st.sampled_from(KINDS), st.text(st.sampled_from("abc-1"), min_size=1, max_size=5))
def test_both_forms_are_equivalent(kind: Kind, name: str) -> None:
    for word in kind.names:
        assert parse_object_arguments([word, name]) == parse_object_arguments([f"{word}/{name}"])
