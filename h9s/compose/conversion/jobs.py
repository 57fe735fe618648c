"""Warns of the entries under the top-level key `jobs`, which h9s does not run."""

from __future__ import annotations

from h9s.compose.conversion.context import Stack
from h9s.compose.project import Project

_SCHEDULED = (
    "it does not run: a stack has no schedules, so create a CronJob in its namespace, for example with "
    "`howbectl create cronjob`"
)
_MANUAL = (
    'it cannot be started: make it a service with a profile and restart: "no", and deploy with --profile to '
    "run it"
)


def note_jobs(project: Project, stack: Stack) -> None:
    """Report each job as a lost function. A job that needs a profile which is not chosen is none."""
    jobs = stack.top.section("jobs")
    for name in jobs:
        job = jobs.take(name, {})
        profiles = job.get("profiles")
        if not profiles or not project.profiles.isdisjoint((*profiles, "*")):
            jobs.lose(name, _SCHEDULED if job.get("triggers", {}).get("schedule") else _MANUAL)
