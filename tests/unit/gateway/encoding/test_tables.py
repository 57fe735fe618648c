"""Columns and cells of the tables that kubectl prints."""

import json
import sys

from h9s._pb import apps_pb2, core_pb2
from h9s.api.kinds import kind_of
from h9s.gateway.encoding.tables import RowCells, column_definitions
from tests.unit.gateway.encoding.examples import STORED, each_of

START = 1_700_000_000


def row(message, now):
    names = [column["name"] for column in column_definitions(kind_of(message))]
    return dict(zip(names, json.loads(RowCells(message).at(now)), strict=True))


@each_of([each for each in STORED if each.stored and each.api_version == each.stored.api_version])
def test_every_kind_has_a_cell_for_each_column_and_one_name(resource):
    message = resource.stored.message(metadata={"name": "a"})
    assert row(message, START)["Name"] == "a"
    assert [each["name"] for each in column_definitions(resource.stored) if each["format"] == "name"] == [
        "Name"
    ]


def test_pods_have_kubernetes_columns():
    columns = column_definitions(kind_of(core_pb2.Pod))
    names = [[each["name"] for each in columns if each["priority"] == priority] for priority in (0, 1)]
    assert names == [
        ["Name", "Ready", "Status", "Restarts", "Age"],
        ["IP", "Node", "Nominated Node", "Readiness Gates"],
    ]


def test_counts_are_numbers():
    assert row(apps_pb2.ReplicaSet(spec=apps_pb2.ReplicaSetSpec(replicas=3)), START)["Desired"] == 3


def test_ages_follow_the_time_without_keeping_the_object():
    pod = core_pb2.Pod()
    pod.metadata.creation_timestamp.seconds = START
    pod.status.container_statuses.add(restart_count=2).last_state.terminated.finished_at.seconds = START + 5
    references = sys.getrefcount(pod)
    cells = RowCells(pod)
    assert sys.getrefcount(pod) == references
    assert json.loads(cells.at(START + 7))[3:5] == ["2 (2s ago)", "7s"]
    assert json.loads(cells.at(START + 3600))[3:5] == ["2 (59m ago)", "60m"]


def test_text_stays_text():
    event = core_pb2.Event(message='100% of "%s" \\ ü\0%(a)s')
    assert row(event, START)["Message"] == event.message
    event.last_timestamp.seconds = START
    assert row(event, START)["Message"] == event.message


def test_an_event_of_the_newer_group_shows_its_series():
    event = core_pb2.Event(reporting_component="operator", series=core_pb2.EventSeries(count=4))
    event.event_time.seconds, event.series.last_observed_time.seconds = START, START + 50
    cells = row(event, START + 60)
    assert [cells[name] for name in ("First Seen", "Last Seen", "Count", "Source")] == [
        "60s",
        "10s",
        4,
        "operator",
    ]
