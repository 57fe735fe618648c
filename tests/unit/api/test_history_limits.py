"""A history that was written by hand cannot keep its reader busy for long."""

import json
import zlib

import pytest

from h9s._pb.config_pb2 import ConfigMap
from h9s.api.stacks.stack_history import history_of
from h9s.errors import InvalidError


def test_a_small_config_map_that_unpacks_to_very_many_values_is_damaged():
    text = json.dumps({"revisions": [{"number": 1, "changes": [""] * 1_000_000}]})
    config_map = ConfigMap(binary_data={"history-v1.json.zlib": zlib.compress(text.encode())})

    with pytest.raises(InvalidError, match="is damaged"):
        history_of(config_map)
