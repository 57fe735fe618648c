"""Converts between seconds since 1970 and the timestamps in API objects and logs."""

from __future__ import annotations

import datetime
from functools import lru_cache

from google.protobuf.timestamp_pb2 import Timestamp


def timestamp(seconds: float) -> Timestamp:
    """Return a time in whole seconds, as in Kubernetes' objects. `seconds`: since 1970."""
    return Timestamp(seconds=int(seconds))


def parse_seconds(moment: str) -> float:
    """Return a time as runtimes write it ("2026-01-02T03:04:05.123456789Z") in seconds since 1970."""
    whole, _, fraction = moment.removesuffix("Z").partition(".")
    return _second(whole) + float(f"0.{fraction or 0}")


@lru_cache(maxsize=16)
def _second(whole: str) -> float:
    """Seconds since 1970. Cached, since many lines have the same second."""
    return datetime.datetime.fromisoformat(whole).replace(tzinfo=datetime.UTC).timestamp()
