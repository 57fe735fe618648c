"""The changes in an answer have a limited size."""

from h9s._pb import config_pb2, meta_pb2
from h9s.gateway.own_api.history.documents import MAX_FIELDS, MAX_VALUE_LENGTH, changed_fields, time_text
from tests.builders.configuration import config_map


def config_map_with(data):
    return config_map("a", "", data=data)


def test_a_long_value_is_cut_and_marked():
    (field,) = changed_fields(config_map_with({"k": "short"}), config_map_with({"k": "x" * 10**6}))["fields"]
    assert field == {"path": "data.k", "before": "short", "after": "x" * MAX_VALUE_LENGTH, "truncated": True}


def test_fields_beyond_the_limit_are_counted():
    before, after = (
        config_map_with({f"k{index}": value for index in range(MAX_FIELDS + 7)}) for value in "ab"
    )
    found = changed_fields(before, after)
    assert (len(found["fields"]), found["moreFields"]) == (MAX_FIELDS, 7)


def test_a_time_keeps_its_milliseconds():
    assert time_text(1_700_000_000.123) == "2023-11-14T22:13:20.123000Z"


def test_a_copy_of_a_secret_in_its_annotations_is_not_shown():
    def secret(value):
        metadata = meta_pb2.ObjectMeta(name="a", annotations={"original": f"key: {value}", "same": "x"})
        return config_pb2.Secret(metadata=metadata, data={"key": value.encode()})

    fields = changed_fields(secret("old"), secret("new"))["fields"]
    assert [(each["before"], each["after"]) for each in fields] == [("*** (before)", "*** (after)")] * 2
