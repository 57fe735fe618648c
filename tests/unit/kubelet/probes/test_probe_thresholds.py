from __future__ import annotations

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import probes_pb2
from h9s.kubelet.pods.sync_state import ProbeResult
from h9s.kubelet.probes.thresholds import (
    ProbeHistory,
    ProbeKind,
    Timings,
    is_final,
    next_delay_seconds,
    record_answer,
)

TIMINGS = st.builds(
    Timings,
    period_seconds=st.integers(1, 30).map(float),
    success_threshold=st.integers(1, 4),
    failure_threshold=st.integers(1, 4),
)
KINDS = st.sampled_from(list(ProbeKind))


def play(answers, timings, kind, history=None):
    """(seconds, record) after each answer, asked whenever it is time."""
    history, now, story = history or ProbeHistory(), 0.0, []
    for is_success in answers:
        history = record_answer(history, timings, is_success=is_success, now=now)
        story.append((now, history))
        now += next_delay_seconds(history, timings, kind, now=now)
    return story


def test_what_a_probe_leaves_out_is_kubernetes_default():
    assert Timings.of(probes_pb2.Probe()) == Timings(0.0, 10.0, 1.0, 1, 3)
    assert Timings.of(probes_pb2.Probe(period_seconds=2, failure_threshold=30)).failure_threshold == 30


def test_one_success_is_enough_and_three_failures_are():
    (_, first), *rest = play([True, False, False, False], Timings(), ProbeKind.READINESS)
    assert first.result is ProbeResult.SUCCESS
    assert [history.result for _, history in rest] == [
        ProbeResult.SUCCESS,
        ProbeResult.SUCCESS,
        ProbeResult.FAILURE,
    ]


def test_a_probe_runs_more_often_before_its_first_success():
    story = play([False] * 8 + [True] * 2, Timings(period_seconds=3.0), ProbeKind.READINESS)
    moments = [round(moment, 6) for moment, _ in story]
    assert moments == [0.0, 0.1, 0.3, 0.7, 1.5, 3.0, 6.0, 9.0, 12.0, 15.0]


def test_liveness_keeps_to_its_period_from_the_start():
    story = play([False, False, False], Timings(period_seconds=3.0), ProbeKind.LIVENESS)
    assert [moment for moment, _ in story] == [0.0, 3.0, 6.0]
    assert is_final(story[-1][1], ProbeKind.LIVENESS)


def test_a_startup_probe_ends_with_its_first_verdict():
    for answers in ([True], [False] * 100):
        records = [history for _, history in play(answers, Timings(failure_threshold=2), ProbeKind.STARTUP)]
        assert is_final(records[-1], ProbeKind.STARTUP)


@given(timings=TIMINGS, kind=KINDS)
def test_a_container_has_all_the_time_that_its_probe_gives_it(timings, kind):
    for moment, history in play([False] * 60, timings, kind):
        if history.result is ProbeResult.FAILURE:
            assert abs(moment - (timings.failure_threshold - 1) * timings.period_seconds) < 0.2
            return
    raise AssertionError("it never fails")


@given(timings=TIMINGS, kind=KINDS, answers=st.lists(st.booleans(), max_size=40))
def test_a_verdict_only_changes_after_enough_like_answers(timings, kind, answers):
    result = ProbeResult.UNKNOWN
    story = play(answers, timings, kind)
    for number, (_, history) in enumerate(story):
        if history.result is not result:
            enough = (
                timings.success_threshold
                if history.result is ProbeResult.SUCCESS
                else timings.failure_threshold
            )
            alike = answers[number + 1 - enough : number + 1]
            assert alike == [history.result is ProbeResult.SUCCESS] * enough
        result = history.result


@given(timings=TIMINGS, kind=KINDS, answers=st.lists(st.booleans(), min_size=1, max_size=40))
def test_it_never_asks_less_often_than_its_period_nor_without_a_pause(timings, kind, answers):
    moments = [moment for moment, _ in play(answers, timings, kind)]
    for earlier, later in pairwise(moments):
        assert 0.099 <= later - earlier <= timings.period_seconds + 1e-6
