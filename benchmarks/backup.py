"""Benchmark backup: howbectl's backups and restores of a local volume, beside plain restic on the same files.

Both store in a folder on the volume's disk. The data is random, and is not in the page cache when a timing
begins. A pod appends to a file of the volume all the time.
"""

from __future__ import annotations

import asyncio
import compileall
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
from collections import defaultdict
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import h9s
from benchmarks.report import Result, at_most, at_most_times, ratio
from benchmarks.usage import usage_of
from h9s.clock import SystemClock
from h9s.errors import DiskFullError, RefusedError, UsageError
from h9s.kubelet.settings.eviction import EvictionPolicy, Signal
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.layout import BACKUPS
from h9s.restic.process import require_program

_FIRST, _SECOND, _RESTORE = "first backup", "second backup", "restore"
_SAMPLE_SECONDS = 0.05
_SMALL_FILE_BYTES, _PIECE_BYTES = 4096, 2**20
_MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: %d}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: writer
    image: busybox
    command: [sh, -c, "while echo line >> /mnt/log; do sleep 0.1; done"]
    volumeMounts: [{name: data, mountPath: /mnt}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


@dataclass(frozen=True)
class BackupSettings:
    """A case is a size, which 100 files share, or a number of files of 4 KiB. Before the second backup,
    every 100th file gets other content."""

    cases: tuple[str, ...] = ("1GB", "10GB", "100000files")


class _Case(NamedTuple):
    name: str
    files: int
    file_bytes: int

    @property
    def size_bytes(self) -> int:
        return self.files * self.file_bytes


@dataclass
class _Cost:
    """`memory_mib`: the highest resident memory, by program. `disk_bytes`: the most that the disk lost."""

    memory_mib: dict[str, float]
    seconds: float = 0.0
    disk_bytes: int = 0


def describe_storage(folder: Path) -> dict[str, object]:
    """Return restic's version, the folder's file system, and whether that makes reflinks."""
    return {
        "restic": _run(require_program(), "version").split()[1],
        "file_system": _run("df", "--output=fstype", folder).split()[-1],
        "reflinks": _has_reflinks(folder),
    }


async def run_backup(folder: Path, settings: BackupSettings) -> list[Result]:
    """Each case has a new cluster, so that none inherits the memory of another."""
    cases = [_parse(name) for name in settings.cases]
    _require_room(folder, max(cases, key=lambda case: case.size_bytes))
    if os.geteuid():
        raise UsageError("pods of plain processes mount volumes only as root: use sudo")
    compileall.compile_dir(Path(h9s.__file__).parent, quiet=1)
    results = []
    for case in cases:
        home = (folder / case.name).absolute()
        async with temporary_cluster(home / "h9s", workers=1) as running:
            results += await asyncio.to_thread(_Comparison(case, home, running.cluster).run)
        shutil.rmtree(home)
    return results


def _parse(name: str) -> _Case:
    if not (match := re.fullmatch(r"([1-9][0-9]*)(MB|GB|files)", name)):
        raise UsageError(f"{name!r} is no case: write it like 500MB, 10GB or 100000files")
    if match[2] == "files":
        return _Case(name, int(match[1]), _SMALL_FILE_BYTES)
    return _Case(name, 100, int(match[1]) * {"MB": 10**6, "GB": 10**9}[match[2]] // 100)


def _require_room(folder: Path, case: _Case) -> None:
    """The data exists three times at most, and the howbelet keeps a part of the disk free."""
    disk = shutil.disk_usage(folder)
    needed = 3.1 * case.size_bytes + 1.25 * EvictionPolicy().threshold(Signal.NODE_BYTES, disk.total)
    if disk.free < needed:
        raise DiskFullError(
            f"the case {case.name} needs {needed / 1e9:.1f} GB, but {folder.parent} has "
            f"{disk.free / 1e9:.1f} GB free: choose another --data-dir or a smaller --case"
        )


class _Comparison:
    """Of one case. Its methods block."""

    def __init__(self, case: _Case, home: Path, cluster: LocalCluster) -> None:
        self._case, self._home, self._cluster = case, home, cluster
        self._password = home / "password"
        howbelet, coordinator = cluster.record(cluster.node_names[0]), cluster.record(BACKUPS)
        assert howbelet is not None
        assert coordinator is not None
        self._daemons = {howbelet.pid: "howbelet", coordinator.pid: "coordinator"}

    def run(self) -> list[Result]:
        case, manifest = self._case, self._home / "writer.yaml"
        self._password.write_text("benchmark")
        manifest.write_text(_MANIFEST % (2 * case.size_bytes))
        self._howbectl("apply -f", manifest)
        self._howbectl("wait --for=condition=Ready pod/writer")
        volume = self._volume("default")
        files = [volume / "files" / str(number // 1000) / str(number) for number in range(case.files)]
        for file in files:
            file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("wb") as output:
                while left := case.file_bytes - output.tell():
                    output.write(os.urandom(min(left, _PIECE_BYTES)))
        changed = files[::100]
        plain = self._with_restic(volume, changed)
        _reverse(changed)
        with self._measured({}) as copying:
            _run("cp", "--reflink=never", *changed, self._home / "plain")
        own = self._with_h9s(volume, changed)
        frozen = {
            step: int(backup["status"]["parts"][0].get("frozenMilliseconds", 0)) / 1000
            for step, backup in zip((_FIRST, _SECOND), self._get("clusterbackups")["items"], strict=True)
        }
        return list(
            _results(case, own, plain, frozen, None if _has_reflinks(self._home) else copying.seconds)
        )

    def _with_restic(self, volume: Path, changed: list[Path]) -> dict[str, _Cost]:
        home, parent = self._home / "plain", {os.getpid(): "benchmark"}
        restic = ("restic", f"--repo={home}/target", f"--cache-dir={home}/cache", f"-p{self._password}")
        _run(*restic, "init")
        with self._measured(parent) as first:
            _run(*restic, "backup", volume)
        _reverse(changed)
        with self._measured(parent) as second:
            _run(*restic, "backup", volume)
        with self._measured(parent) as restore:
            _run(*restic, "restore", "latest", f"--target={home}/restored")
            _run("sync", "--file-system", home)
        _truncate(home)
        return {_FIRST: first, _SECOND: second, _RESTORE: restore}

    def _with_h9s(self, volume: Path, changed: list[Path]) -> dict[str, _Cost]:
        adding = "backup target add --trial-days=0 --schedule=never away"
        self._howbectl(adding, self._home / "target", f"--password-file={self._password}")
        with self._measured(self._daemons) as first:
            self._howbectl("backup create first")
        _reverse(changed)
        with self._measured(self._daemons) as second:
            self._howbectl("backup create second")
        _truncate(volume / "files")
        with self._measured(self._daemons) as restore:
            self._howbectl("backup restore second --namespace=default --claim=data --as=copy")
        restored = sum(map(os.path.getsize, _files(self._volume("copy") / "files")))
        if restored != self._case.size_bytes:
            raise RefusedError(f"the restored volume has {restored} of {self._case.size_bytes} bytes")
        return {_FIRST: first, _SECOND: second, _RESTORE: restore}

    @contextmanager
    def _measured(self, parents: Mapping[int, str]) -> Iterator[_Cost]:
        """The cost is known after the block. `parents`: the names of the processes to watch, by their ids."""
        _empty_page_cache(self._home)
        cost, ended, clock = _Cost({}), threading.Event(), SystemClock()
        free = shutil.disk_usage(self._home).free

        def sample() -> None:
            is_last = False
            while not is_last:
                is_last = ended.wait(_SAMPLE_SECONDS)
                cost.disk_bytes = max(cost.disk_bytes, free - shutil.disk_usage(self._home).free)
                for name, size in _memory_mib(parents).items():
                    cost.memory_mib[name] = max(size, cost.memory_mib.get(name, 0))

        with ThreadPoolExecutor() as pool:
            sampling, began = pool.submit(sample), clock.monotonic()
            try:
                yield cost
                cost.seconds = clock.monotonic() - began
            finally:
                ended.set()
            sampling.result()

    def _howbectl(self, line: str, *more: str | Path) -> str:
        config = self._cluster.layout.admin_config
        return _run(self._cluster.programs / "howbectl", f"--config={config}", *line.split(), *more)

    def _get(self, what: str) -> Any:
        return json.loads(self._howbectl(f"get {what} -o json"))

    def _volume(self, namespace: str) -> Path:
        specs = {each["spec"]["claimRef"]["namespace"]: each["spec"] for each in self._get("pv")["items"]}
        return Path(specs[namespace]["local"]["path"])


def _results(
    case: _Case,
    own: Mapping[str, _Cost],
    plain: Mapping[str, _Cost],
    frozen: Mapping[str, float],
    copying: float | None,
) -> Iterator[Result]:
    """`copying`: the seconds that `cp` takes for the changed files; None where reflinks set the aim."""
    for step, cost in own.items():
        yield at_most_times(f"{case.name}: {step}", cost.seconds, "s", 1.3, plain[step].seconds, "restic")
    for step, seconds in frozen.items():
        name = f"{case.name}: frozen, {step}"
        if copying is None:
            yield at_most(name, seconds, "s", 2)
        else:
            yield at_most_times(name, seconds, "s", 1, copying, "cp of the changed 1 %")
    for program in ("howbelet", "howbelet's children", "coordinator", "coordinator's children", "restic"):
        peak, peer = (max(cost.memory_mib.get(program, 0) for cost in side.values()) for side in (own, plain))
        yield Result(f"{case.name}: peak memory, {program}", peak, "MiB", peer or None, ratio(peak, peer))
    peak, peer = (side[_RESTORE].disk_bytes / case.size_bytes for side in (own, plain))
    yield Result(f"{case.name}: peak disk use, restore", peak, "× volume", peer, ratio(peak, peer))


def _memory_mib(parents: Mapping[int, str]) -> dict[str, float]:
    """Of these processes, of the Python programs below each, and of all their restics."""
    found: dict[str, float] = defaultdict(float)
    for parent, name in parents.items():
        found[name] = usage_of(parent).memory_mib
        command = Path(f"/proc/{parent}/cmdline").read_bytes()
        for pid in _descendants(parent):
            with suppress(FileNotFoundError, ProcessLookupError):
                # Between fork and exec, it shows the memory of its parent.
                if Path(f"/proc/{pid}/cmdline").read_bytes() == command:
                    continue
                program = Path(f"/proc/{pid}/exe").readlink().name
                if program.startswith("restic"):
                    found["restic"] += usage_of(pid).memory_mib
                elif program.startswith("python"):
                    found[f"{name}'s children"] += usage_of(pid).memory_mib
    return found


def _descendants(pid: int) -> Iterator[int]:
    """Processes and threads may end meanwhile."""
    with suppress(FileNotFoundError, ProcessLookupError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            for child in map(int, (thread / "children").read_text().split()):
                yield child
                yield from _descendants(child)


def _files(folder: Path) -> Iterator[Path]:
    return (file for file in folder.rglob("*") if file.is_file())


def _reverse(files: list[Path]) -> None:
    """Give them content that restic does not know. Doing it again brings the old one back."""
    for file in files:
        file.write_bytes(file.read_bytes()[::-1])


def _truncate(folder: Path) -> None:
    """Make room. XFS would free deleted files in the background, during the next measurement."""
    for file in _files(folder):
        os.truncate(file, 0)


def _empty_page_cache(folder: Path) -> None:
    """Otherwise what is cached would depend on who goes first."""
    _run("sync", "--file-system", folder)
    for path in _files(folder):
        # The cluster replaces some of its own files meanwhile.
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _has_reflinks(folder: Path) -> bool:
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        Path(scratch, "a").write_bytes(bytes(_SMALL_FILE_BYTES))
        command = ("cp", "--reflink=always", "a", "b")
        return not subprocess.run(command, cwd=scratch, capture_output=True, check=False).returncode


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RefusedError(f"{command[0]} has ended with code {done.returncode}: {done.stderr.strip()}")
    return done.stdout
