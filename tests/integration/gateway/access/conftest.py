"""These tests make thousands of calls, so they have the event loop and the garbage collection of daemons."""

from __future__ import annotations

import gc

import pytest
import uvloop

from h9s.programs.daemon import freeze_startup_objects


def pytest_asyncio_loop_factories(config, item):
    return {"uvloop": uvloop.new_event_loop}


@pytest.fixture(autouse=True)
def _collecting_garbage_as_daemons_do():
    thresholds = gc.get_threshold()
    freeze_startup_objects()
    yield
    gc.set_threshold(*thresholds)
