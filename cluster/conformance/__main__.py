"""`scripts/conformance`."""

from __future__ import annotations

import asyncio
import os
import re
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import click

from cluster.conformance.page import updated_page
from cluster.conformance.results import PASSED, is_unexpected
from cluster.conformance.runner import RunOptions, run_tests
from cluster.conformance.suite import CHECKOUT, prepare_suite
from cluster.kubernetes_apiserver import kubernetes_folder
from cluster.slowness import scaled
from h9s import __version__
from h9s.clock import SystemClock
from h9s.errors import UsageError
from h9s.programs.command_line import run_command
from h9s.programs.progress import Progress

_PAGE = CHECKOUT / "docs/reference/conformance.md"
_TEST_SECONDS = 600
_FOLDER = click.Path(file_okay=False, path_type=Path)


@click.command(context_settings={"help_option_names": ["-h", "--help"], "show_default": True})
@click.argument("focus", default="")
@click.option(
    "--suite",
    "source",
    type=_FOLDER,
    default=kubernetes_folder,
    show_default="$H9S_CONFORMANCE, or ../shared/kubernetes",
    help="The folder of the suite.",
)
@click.option("--parallel", type=click.IntRange(1), default=16, help="How many tests run at a time.")
@click.option(
    "--timeout",
    type=click.IntRange(1),
    show_default=f"{_TEST_SECONDS}, more on a slow machine",
    help="Seconds after which a test is ended.",
)
@click.option("--logs", type=_FOLDER, show_default="a new temporary one", help="The folder for the logs.")
@click.option("--no-page", is_flag=True, help="Leave docs/reference/conformance.md as it is.")
def main(
    focus: str, source: Path, parallel: int, timeout: int | None, logs: Path | None, no_page: bool
) -> int:
    """Run Kubernetes' conformance tests on a new cluster, and update docs/reference/conformance.md.

    FOCUS is a regular expression for the names of the tests; without it all run. The exit code is 1 if a test
    fails for a cause that is not known. Needs root. If there is no suite, the error says how to build one.

    The cluster has three hosts, each with its own Docker Engine, in network namespaces without a way out. The
    suite runs on the first, with --e2e-verify-service-account=false.
    """
    try:
        pattern = re.compile(focus)
    except re.error as error:
        raise UsageError(f"{focus!r} is no regular expression: {error}") from error
    progress, clock = Progress(), SystemClock()
    with progress.step("suite") as step:
        suite = prepare_suite(source)
        tests = [test for test in suite.tests() if pattern.search(test)]
        if not tests:
            raise UsageError(f"no test matches {focus!r}; their names are in {suite.tests_file}")
        logs = logs or Path(tempfile.mkdtemp(prefix="h9s-conformance-"))
        options = RunOptions(logs, parallel, timeout or scaled(_TEST_SECONDS))
        step.result = f"{len(tests)} of {len(suite.tests())} tests, logs in {options.logs}"
    begin = clock.monotonic()
    results = asyncio.run(run_tests(suite, tests, options, progress=progress))
    if not no_page:
        run = (
            f"{datetime.fromtimestamp(clock.wall(), UTC):%Y-%m-%d}, h9s {__version__}, {parallel} at a time, "
            f"{(clock.monotonic() - begin) / 60:.0f} min on {os.cpu_count()} cores"
        )
        previous = _PAGE.read_text() if _PAGE.exists() else ""
        _PAGE.write_text(updated_page(previous, suite.tests(), results, run=run))
    failed = [test for test in tests if is_unexpected(results[test])]
    for test in failed:
        click.echo(f"failed: {options.log_file(test)}")
    passed = sum(result == PASSED for result in results.values())
    click.echo(
        f"{passed} passed, {len(failed)} failed, {len(tests) - passed - len(failed)} known not to pass"
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(run_command(main, name="scripts/conformance", interrupted="interrupted; the page is unchanged"))
