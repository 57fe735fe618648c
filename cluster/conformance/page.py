"""The text of docs/conformance.md. The page is also the only store of earlier results. Pure."""

from __future__ import annotations

import html
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby

from cluster.conformance.results import Result, Verdict
from cluster.conformance.suite import HOW_TO_BUILD

_NO_RESULT = Result(Verdict.NOT_YET, "not run so far")
_COMPLETE, _FOCUSED = "- Complete run: ", "- Focused run, which updated only its own rows: "
_HEAD = """\
# Conformance

<!-- scripts/conformance writes this page: do not edit it -->

How h9s does in the conformance suite of Kubernetes 1.20. This is no certification.
"""
_USAGE = f"""\
## Running the suite

```sh
sudo ./scripts/conformance                  # all tests; writes this page
sudo ./scripts/conformance 'DNS|Secrets'    # tests whose names match; updates their rows
```

The cluster has three hosts, each with its own Docker Engine, in network namespaces without a way out. The
suite runs on the first host, with `--e2e-verify-service-account=false`. Its images are stand-ins made from
Debian's packages. `--help` lists the options; `scripts/test kubernetes` runs a small selection.

The suite's folder is `--suite`, `$H9S_CONFORMANCE` or `../shared/kubernetes`.
{HOW_TO_BUILD}"""


def updated_page(previous: str, tests: Sequence[str], results: Mapping[str, Result], *, run: str) -> str:
    """Return the page for all `tests`. Those without a new result keep their row of the `previous` page.

    `run`: when, on what and where the results were made.
    """
    earlier = _read_rows(previous)
    merged = {test: results.get(test) or earlier.get(_title(test), _NO_RESULT) for test in sorted(tests)}
    if len(results) == len(tests):
        runs = [f"{_COMPLETE}{run}."]
    else:
        runs = [line for line in previous.splitlines() if line.startswith((_COMPLETE, _FOCUSED))]
        runs.append(f"{_FOCUSED}{len(results)} of the tests, {run}.")
    areas = {area: list(group) for area, group in groupby(merged, key=lambda test: _title(test)[0])}
    lines = [_HEAD, "| tests | number | passes | not yet | never |", "|---|--:|--:|--:|--:|"]
    lines.append(_totals("**all**", merged.values()))
    lines += [_totals(area, (merged[test] for test in group)) for area, group in areas.items()]
    lines += ["", *runs, "", _USAGE]
    for area, group in areas.items():
        lines += [f"## {area}", "", "| test | result | why |", "|---|---|---|"]
        for test in group:
            cells = (_title(test)[1], merged[test].verdict, merged[test].reason)
            lines.append(f"| {' | '.join(map(_escape, cells))} |")
        lines.append("")
    return "\n".join(lines)


def _title(test: str) -> tuple[str, str]:
    """Return the area of a test, and its name without the labels that most tests have."""
    area, *words = re.sub(r"\[(NodeConformance|Conformance|LinuxOnly)\]", "", test).split()
    return area.strip("[]"), " ".join(words)


def _totals(title: str, results: Iterable[Result]) -> str:
    counts = Counter(result.verdict for result in results)
    return f"| {title} | {counts.total()} | {' | '.join(str(counts[verdict]) for verdict in Verdict)} |"


def _escape(text: str) -> str:
    return re.sub(r"[&<|`\\]|(?<=\])\(", lambda found: f"&#{ord(found[0])};", text)


def _read_rows(page: str) -> dict[tuple[str, str], Result]:
    rows, area = {}, ""
    for line in page.splitlines():
        if line.startswith("## "):
            area = line.removeprefix("## ")
        elif row := re.fullmatch(rf"\| ([^|]+) \| ({'|'.join(Verdict)}) \| ([^|]*) \|", line):
            rows[area, html.unescape(row[1])] = Result(Verdict(row[2]), html.unescape(row[3]))
    return rows
