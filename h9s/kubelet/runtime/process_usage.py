"""Computes the CPU time, memory and threads of a container's processes from /proc."""

from __future__ import annotations

import io
import os
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from h9s.kubelet.runtime.stats import ContainerStats

_PROC = Path("/proc")
_MAX_STAT_BYTES = 4096


class Process(NamedTuple):
    """A process, as /proc/PID/stat shows it.

    `group` is its process group, and `pages` its resident memory. `ticks` is its CPU time in clock ticks,
    including that of ended children that it has waited for.
    """

    pid: int
    parent: int
    group: int
    ticks: int
    pages: int
    threads: int = 1


def processes(proc: Path = _PROC) -> list[Process]:
    """Return all running processes."""
    found = []
    for entry in os.scandir(proc):
        if entry.name.isdecimal():
            try:
                # Creating a Path or a text file object would take longer than the read itself.
                with io.FileIO(f"{entry.path}/stat") as file:
                    text = file.read(_MAX_STAT_BYTES).decode(errors="replace")
            except OSError:
                continue
            found.append(parse_stat(text))
    return found


def parse_stat(text: str) -> Process:
    """Parse a line of /proc/PID/stat. The name in it may contain any character."""
    head, _, tail = text.rpartition(")")
    fields = tail.split()
    # `fields` begins after the name, so index 0 is field 3 of proc(5).
    return Process(
        pid=int(head.split(None, 1)[0]),
        parent=int(fields[1]),
        group=int(fields[2]),
        ticks=sum(map(int, fields[11:15])),
        pages=int(fields[21]),
        threads=int(fields[17]),
    )


def stats(mains: Mapping[str, int], table: Iterable[Process]) -> dict[str, ContainerStats]:
    """Return the usage of each container, given the pid of its main process. It includes that process's
    descendants and its process group."""
    children: defaultdict[int, list[Process]] = defaultdict(list)
    groups: defaultdict[int, list[Process]] = defaultdict(list)
    by_pid: dict[int, Process] = {}
    for process in table:
        by_pid[process.pid] = process
        children[process.parent].append(process)
        groups[process.group].append(process)
    tick_nanos = 10**9 // os.sysconf("SC_CLK_TCK")
    page_bytes = os.sysconf("SC_PAGE_SIZE")
    usage = {}
    for container_id, main in mains.items():
        members: dict[int, Process] = {}
        waiting = [by_pid[main], *groups[main]] if main in by_pid else []
        while waiting:
            process = waiting.pop()
            if process.pid not in members:
                members[process.pid] = process
                waiting += children[process.pid]
        if members:
            usage[container_id] = ContainerStats(
                cpu_nanos=sum(process.ticks for process in members.values()) * tick_nanos,
                working_set_bytes=sum(process.pages for process in members.values()) * page_bytes,
                threads=sum(process.threads for process in members.values()),
            )
    return usage
