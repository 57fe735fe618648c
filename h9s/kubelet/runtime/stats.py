"""What a runtime measures of a running container. None always means that a figure is not known."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


class DeviceIo(NamedTuple):
    """What a container has read from and written to one block device, such as /dev/sda."""

    device: str
    reads: int
    writes: int
    read_bytes: int
    written_bytes: int


@dataclass(frozen=True)
class ContainerStats:
    """The usage and limits of a running container. Counters begin at its start."""

    cpu_nanos: int
    working_set_bytes: int
    user_seconds: float | None = None
    system_seconds: float | None = None
    #: These five are set only with a CPU limit. Quota and period are in microseconds.
    cpu_quota: int | None = None
    cpu_period: int | None = None
    periods: int | None = None
    throttled_periods: int | None = None
    throttled_seconds: float | None = None
    memory_bytes: int | None = None
    peak_memory_bytes: int | None = None
    memory_limit_bytes: int | None = None
    rss_bytes: int | None = None
    cache_bytes: int | None = None
    mapped_file_bytes: int | None = None
    swap_bytes: int | None = None
    page_faults: int | None = None
    major_page_faults: int | None = None
    oom_kills: int | None = None
    threads: int | None = None
    devices: tuple[DeviceIo, ...] = ()
