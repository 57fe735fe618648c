"""Converts between seconds since 1970 and the timestamps in API objects and logs."""

from __future__ import annotations

import datetime
from functools import lru_cache

from google.protobuf.timestamp_pb2 import Timestamp


def timestamp(seconds: float) -> Timestamp:
    """Return seconds since 1970 as a timestamp in whole seconds, as Kubernetes' objects have them."""
    return Timestamp(seconds=int(seconds))


def parse_seconds(moment: str) -> float:
    """Return the seconds since 1970 of a time as runtimes write it, such as
    "2026-01-02T03:04:05.123456789Z"."""
    whole, _, fraction = moment.removesuffix("Z").partition(".")
    return _second(whole) + float(f"0.{fraction or 0}")


@lru_cache(maxsize=16)
def _second(whole: str) -> float:
    """Return the seconds since 1970 of a whole second. The result is cached, since many lines have the same
    second."""
    return datetime.datetime.fromisoformat(whole).replace(tzinfo=datetime.UTC).timestamp()
