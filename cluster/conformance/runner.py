"""Runs tests in a new laboratory. Each has its own process, and so its own log and time limit."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.conformance.results import Result, result_of, result_without_running
from cluster.conformance.suite import Suite
from cluster.lab.laboratory import Laboratory
from cluster.lab.lifecycle import LabOptions, temporary_laboratory
from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.programs.progress import Progress

_CLOCK = SystemClock()
#: These wait for minutes, so they start first.
_LONG = re.compile(r"\[Slow\]|Probing container|StatefulSet")


@dataclass(frozen=True)
class RunOptions:
    """`logs`: gets the logs of the tests and the cluster. `parallel`: tests at a time. `timeout`: seconds
    for each."""

    logs: Path
    parallel: int
    timeout: float

    def log_file(self, test: str) -> Path:
        """Return the log of a test."""
        words = re.findall(r"\w+", re.sub(r"\[(NodeConformance|Conformance|LinuxOnly)\]", "", test))
        return self.logs / f"{'-'.join(words)[:240]}.log"


async def run_tests(
    suite: Suite, tests: Sequence[str], options: RunOptions, *, progress: Progress
) -> dict[str, Result]:
    """Return the result of each test. Those marked [Serial] run last, one by one.

    Raises H9sError if the cluster does not start, or one of its processes dies.
    """
    results = {test: result for test in tests if (result := result_without_running(test))}
    wanted = sorted((test for test in tests if test not in results), key=lambda test: not _LONG.search(test))
    if not wanted:
        return results
    options.logs.mkdir(parents=True, exist_ok=True)
    slots = asyncio.Semaphore(options.parallel)
    async with temporary_laboratory(LabOptions(image_cache=suite.image_cache), progress=progress) as lab:

        async def run(test: str) -> None:
            async with slots:
                begin = _CLOCK.monotonic()
                result = results[test] = await _run_test(lab, suite, test, options)
            text = f"{test}  ({_CLOCK.monotonic() - begin:.0f} s) {result.reason}"
            progress.show(f"{len(results)}/{len(tests)} {result.verdict}", text.rstrip(), done=True)
            lab.check_alive()

        try:
            async with asyncio.TaskGroup() as group:
                for test in wanted:
                    if "[Serial]" not in test:
                        group.create_task(run(test))
            for test in wanted:
                if "[Serial]" in test:
                    await run(test)
        finally:
            shutil.copytree(lab.layout.log_dir, options.logs / "cluster", dirs_exist_ok=True)
    return results


async def _run_test(lab: Laboratory, suite: Suite, test: str, options: RunOptions) -> Result:
    command = [
        # kubectl keeps a cache in HOME.
        *("env", f"HOME={lab.layout.state_dir}", f"KUBECONFIG={lab.layout.kubeconfig}", "NO_PROXY=*"),
        # Fewer garbage collections: each process first builds the whole suite.
        "GOGC=400",
        # On SIGINT a test deletes its namespace.
        *("timeout", "--foreground", "--signal=INT", f"--kill-after={scaled(30):.0f}"),
        f"{options.timeout:.0f}",
        str(suite.programs / "e2e.test"),
        f"--ginkgo.focus={re.escape(test)}$",
        "--ginkgo.noColor",
        "--provider=skeleton",
        f"--kubectl-path={suite.programs / 'kubectl'}",
        # It would wait for Secrets with tokens, which Kubernetes has not made since 1.24 either.
        "--e2e-verify-service-account=false",
    ]
    log = options.log_file(test)
    with log.open("wb") as file:
        # On a host, a test has no way out, and ends with the laboratory at the latest.
        process = await asyncio.create_subprocess_exec(
            *lab.command("h1", command), stdin=subprocess.DEVNULL, stdout=file, stderr=file
        )
    try:
        exit_code = await process.wait()
    except asyncio.CancelledError:
        lab.machine("h1").kill()
        await process.wait()
        raise
    return result_of(exit_code, log.read_text(errors="replace"))
