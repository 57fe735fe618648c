"""When a CronJob is due: five cron fields, a macro such as @daily or an interval, in a time zone.

Schedules have Kubernetes' syntax and are computed by cronsim, which follows Debian's cron. Kubernetes
differs from cronsim in three rules:

- If both the day of the month and the weekday are restricted, a day has to match only one of them. In
  Kubernetes, `*/2` counts as a restriction too.
- `1/2` among the weekdays ends on Saturday, so it does not include 7 (Sunday).
- `5-5/2` is the one value 5.

So the fields are rewritten as lists of values, to which cronsim gives Kubernetes' meaning. A leading star
stays in the minutes and hours, because cronsim uses it to tell jobs at intervals from jobs at a fixed hour.
When clocks change, a job at a fixed hour runs once that day, and a job at intervals follows the time that
really passes.
"""

from __future__ import annotations

import itertools
import re
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from typing import NamedTuple

from cronsim import CronSim, CronSimError

from h9s._pb import batch_pb2
from h9s.errors import InvalidError
from h9s.syntax.caches import bounded_cache
from h9s.syntax.time_zones import find_zone

_MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
#: Nothing is due before 1970 or after 2200, so that dates stay within what `datetime` can hold.
_EARLIEST = 0
_LATEST = 7_258_118_400
_EVERY = re.compile(r"@every\s+\+?((?:[0-9]{1,9}(?:\.[0-9]{0,9})?(?:h|ms|m|s|us|µs|ns))+)")
_DURATION = re.compile(r"([0-9.]+)([a-zµ]+)")
_SECONDS = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}


@dataclass(frozen=True)
class Schedule:
    """A valid schedule. All moments are in seconds since 1970."""

    #: The five cron fields, or "" if the schedule is an interval.
    fields: str
    zone: tzinfo
    interval_seconds: int = 0

    @property
    def is_within_minutes(self) -> bool:
        """Whether the schedule can be due several times in one minute."""
        return 0 < self.interval_seconds < 60

    def next_after(self, moment: float, *, since: float | None = None) -> float | None:
        """Return the first time that is due after `moment`, or None if there is none.

        Intervals follow upon each other from `since` on, or else from `moment`.
        """
        moment = max(moment, _EARLIEST)
        if moment > _LATEST:
            return None
        if self.interval_seconds:
            first = int(moment if since is None else max(since, _EARLIEST))
            return first + (int(moment - first) // self.interval_seconds + 1) * self.interval_seconds
        start = datetime.fromtimestamp(int(moment), self.zone)
        return next((due.timestamp() for due in CronSim(self.fields, start)), None)

    def latest(self, *, after: float, until: float) -> float | None:
        """Return the last time that is due after `after` and not after `until`, or None if there is none."""
        after = max(after, _EARLIEST)
        until = min(until, _LATEST)
        if self.interval_seconds:
            count = int(until - after) // self.interval_seconds
            return int(after) + count * self.interval_seconds if count > 0 else None
        due = self.next_after(after)
        if due is None or due > until:
            return None
        # Backwards from the end, so that it does not matter how many were missed.
        end = datetime.fromtimestamp(int(until) + 1, self.zone)
        backwards = (found.timestamp() for found in CronSim(self.fields, end, reverse=True))
        return max(due, next((found for found in backwards if found <= until), due))

    def count(self, *, after: float, until: float, limit: int) -> int:
        """Return how often the schedule is due after `after` and not after `until`, but at most `limit`."""
        after = max(after, _EARLIEST)
        until = min(until, _LATEST)
        if after >= until:
            return 0
        if self.interval_seconds:
            return min(limit, int(until - after) // self.interval_seconds)
        start = datetime.fromtimestamp(int(after), self.zone)
        dues = (due.timestamp() for due in CronSim(self.fields, start))
        return sum(1 for _ in itertools.islice(itertools.takewhile(lambda due: due <= until, dues), limit))


@bounded_cache(1024)
def parse(text: str, time_zone: str = "") -> Schedule:
    """Return the schedule, on UTC's clock unless a zone of the IANA's is named. Raises InvalidError."""
    zone = zone_of(time_zone)
    words = text.strip()
    if words.startswith(("TZ=", "CRON_TZ=")):
        raise InvalidError(f"schedule {text!r}: the time zone belongs in timeZone")
    every = _EVERY.fullmatch(words)
    if every:
        parts = _DURATION.findall(every[1])
        interval = sum(float(number) * _SECONDS[unit] for number, unit in parts)
        if interval:
            # Whole seconds, and one at least.
            return Schedule("", zone, max(1, int(interval)))
    try:
        fields = translated(_MACROS.get(words, words))
        CronSim(fields, datetime(2000, 1, 1, tzinfo=UTC))
    except InvalidError as error:
        raise InvalidError(f"schedule {text!r}: {error.message}") from None
    except CronSimError as error:
        raise InvalidError(f"schedule {text!r}: {str(error).lower()}") from None
    return Schedule(fields, zone)


def zone_of(name: str) -> tzinfo:
    """Return the time zone of that name; UTC for "". Raises InvalidError."""
    if not name:
        return UTC
    if zone := find_zone(name):
        return zone
    raise InvalidError(f"time zone {name!r} is not known: use a value such as Europe/Berlin")


class _Field(NamedTuple):
    """The values and names that one of the five cron fields allows."""

    name: str
    #: The values that `*` stands for. A term `N/step` runs up to the last of them.
    values: range
    #: The highest number that can be written.
    highest: int
    names: tuple[str, ...] = ()
    is_day: bool = False


_MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_WEEKDAYS = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")
_FIELDS = (
    _Field("minute", range(60), 59),
    _Field("hour", range(24), 23),
    _Field("day of the month", range(1, 32), 31, is_day=True),
    _Field("month", range(1, 13), 12, _MONTHS),
    # 7 is Sunday too, as in other crons.
    _Field("weekday", range(7), 7, _WEEKDAYS, is_day=True),
)
_VALUE = r"[0-9]{1,9}|[A-Z]{3}"
_TERM = re.compile(rf"(?P<first>\*|{_VALUE})(?:-(?P<last>{_VALUE}))?(?:/(?P<step>[0-9]{{1,9}}))?")
#: What cronsim knows beyond Kubernetes: a month's last day, its last workday, its last or second Friday.
_SPECIAL_DAY = re.compile(r"LW?|[0-7]L|(?:[0-7]|[A-Z]{3})#[1-5]")


def translated(fields: str) -> str:
    """Return the fields in the form that cronsim needs. Raises InvalidError with what is wrong."""
    texts = fields.upper().replace("?", "*").split()
    if len(texts) != len(_FIELDS):
        raise InvalidError("expected five fields such as '*/5 * * * *', or @daily")
    return " ".join(map(_translated, texts, _FIELDS))


def _translated(text: str, field: _Field) -> str:
    """Return one field as a list of its values, or as `*` if it allows all. Special days stay as they are,
    and so does a leading star outside the day fields; see the module's docstring."""
    terms = [term for term in text.split(",") if term]
    if not terms:
        raise InvalidError(f"the {field.name} is missing")
    values: set[int] = set()
    kept = []
    is_any = False
    for term in terms:
        if field.is_day and _SPECIAL_DAY.fullmatch(term):
            kept.append(term)
            continue
        found = _values(term, field)
        is_any |= term.startswith("*") and len(found) == len(field.values)
        values |= found
    if is_any:
        return "*"
    if terms[0].startswith("*") and not field.is_day:
        kept.insert(0, terms[0])
    return ",".join([*kept, *map(str, sorted(values))])


def _values(term: str, field: _Field) -> set[int]:
    """Return the values that one term of a field stands for, such as `5`, `MON-FRI` or `*/15`."""
    match = _TERM.fullmatch(term)
    if match is None or (match["first"] == "*" and match["last"]):
        raise InvalidError(f"{term!r} is no {field.name}")
    step = int(match["step"] or 1)
    if not step:
        raise InvalidError(f"the step of {term!r} is 0")
    if match["first"] == "*":
        return set(field.values[::step])
    first = _number(match["first"], field)
    if match["last"]:
        last = _number(match["last"], field)
    else:
        last = max(first, field.values[-1]) if match["step"] else first
    if last < first:
        raise InvalidError(f"{term!r} ends before it begins")
    return set(range(first, last + 1, step))


def _number(text: str, field: _Field) -> int:
    if text in field.names:
        return field.values[field.names.index(text)]
    if text.isdecimal() and field.values[0] <= int(text) <= field.highest:
        return int(text)
    raise InvalidError(f"{text!r} is no {field.name}")


#: On a CronJob: when its schedule or time zone was last changed, in seconds since 1970. Only h9s writes it.
SCHEDULE_CHANGE_ANNOTATION = "h9s.io/schedule-changed-at"
#: How many digits are read; what has more was not written by a server.
_LONGEST_NUMBER = 18


def schedule_changed_at(cron_job: batch_pb2.CronJob) -> int:
    """Return when the CronJob's schedule was changed, in seconds since 1970, or 0 if it never was."""
    text = cron_job.metadata.annotations.get(SCHEDULE_CHANGE_ANNOTATION) or ""
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= _LONGEST_NUMBER else 0
