"""Finds the differences of two answers, and tells known ones from new ones. Pure, but for `load_known`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from cluster.comparison.cases import Case, read_table
from cluster.comparison.servers import Answer
from h9s.api.manifests.unsupported_fields import IGNORED

_ABSENT = "absent"
#: Each server chooses these values. Only their presence and their type are compared.
_CHOSEN = re.compile(
    r"(.*controller-)?uid|resourceVersion|continue|time|(creation|deletion)Timestamp|last.*Time|nodePort"
)
#: Clients show or search the messages of these reasons. Other errors have h9s' own words.
_EXACT_MESSAGES = ("NotFound", "AlreadyExists")
_SUBJECT = re.compile(r'^299 - "([^:\s]*).*')
_REFUSALS = (400, 403, 404, 422)
_NOT_READY = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


class Difference(NamedTuple):
    """The values at a path of both answers, as JSON."""

    case: str
    path: str
    kubernetes: str
    h9s: str

    def __str__(self) -> str:
        return f"{self.case}: {self.path}: Kubernetes {self.kubernetes[:200]}, h9s {self.h9s[:200]}"


@dataclass(frozen=True)
class Known:
    """An accepted difference: a regular expression for each part of it."""

    reason: str
    path: str
    case: str = ".*"
    kubernetes: str = ".*"
    h9s: str = ".*"

    def covers(self, difference: Difference) -> bool:
        """Whether all expressions match."""
        return all(
            re.fullmatch(str(getattr(self, part)), text, re.DOTALL)
            for part, text in difference._asdict().items()
        )


def load_known() -> list[Known]:
    """The entries of `known_differences.yaml`."""
    ignored = "|".join(re.escape(reason) for reason in IGNORED.values())
    return [
        Known(reason, **{part: str(text).replace("$IGNORED", f"({ignored})") for part, text in each.items()})
        for reason, entries in read_table("known_differences.yaml").items()
        for each in entries
    ]


def compare(case: Case, theirs: Answer, ours: Answer) -> list[Difference]:
    """All differences. If the codes differ, that is the only one."""
    if case.is_generated and theirs.code >= 400 and ours.code in _REFUSALS:
        return []
    if theirs.code != ours.code:
        return [Difference(case.name, "code", _verdict(theirs), _verdict(ours))]
    found = [*_walk("", _comparable(case, theirs), _comparable(case, ours)), *_warnings(theirs, ours)]
    return [Difference(case.name, *each) for each in found]


def _verdict(answer: Answer) -> str:
    is_refusal = answer.code >= 400 and isinstance(answer.body, dict)
    return " ".join(
        [str(answer.code), *([str(answer.body.get("message"))] if is_refusal else answer.warnings)]
    )


def _warnings(theirs: Answer, ours: Answer) -> Iterator[tuple[str, str, str]]:
    """Each server has its own words, so warnings are the same if they are about the same field."""
    left, right = (
        {_SUBJECT.sub(r"\1", each).lower(): each for each in answer.warnings} for answer in (theirs, ours)
    )
    for subject in sorted(left.keys() ^ right.keys()):
        yield "warnings", left.get(subject, _ABSENT), right.get(subject, _ABSENT)


def _comparable(case: Case, answer: Answer) -> dict[str, Any]:
    body = _normalized(answer.body)
    if case.only and answer.code < 300:
        body = {path: _at(body, path.split(".")) for path in case.only}
    elif (case.is_generated or case.is_life) and answer.code < 300:
        body["metadata"].pop("managedFields", None)
        if case.is_life:
            body.pop("status", None)
            body["metadata"].pop("generation", None)
        # Otherwise the known difference in these lists would hide every other one.
        for name in {"taints", "tolerations"} & body.get("spec", {}).keys():
            body["spec"][name] = [it for it in body["spec"][name] if it.get("key") not in _NOT_READY] or None
    return {"contentType": answer.content_type, "body": body}


def _at(value: Any, keys: list[str]) -> Any:
    if keys and isinstance(value, list):
        return [_at(item, keys) for item in value]
    return _at(value.get(keys[0]), keys[1:]) if keys and isinstance(value, dict) else value


def _normalized(value: Any) -> Any:
    if isinstance(value, list):
        return [_normalized(item) for item in value]
    if not isinstance(value, dict):
        return value
    result: dict[str, Any] = {
        key: f"<{type(item).__name__}>" if item and _CHOSEN.fullmatch(key) else _normalized(item)
        for key, item in value.items()
    }
    if result.get("kind") == "Status" and result.get("reason") not in _EXACT_MESSAGES:
        result["message"] = bool(result.get("message"))
    if "causes" in result:
        result["causes"] = {
            cause.get("field", ""): cause.get("reason") for cause in reversed(result["causes"])
        }
    if result.get("managedFields"):
        # Their order depends on the second in which they were written.
        result["managedFields"] = {
            f"{each['manager']}/{each['operation']}": each for each in result["managedFields"]
        }
    if result.get("generateName") and "name" in result:
        result["name"] = result["name"][:-5]
    if result.get("clusterIP") not in (None, "", "None"):
        result |= {"clusterIP": "<str>", "clusterIPs": len(result.get("clusterIPs", ()))}
    return result


def _walk(path: str, theirs: Any, ours: Any) -> Iterator[tuple[str, str, str]]:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in sorted(theirs.keys() | ours.keys()):
            yield from _walk(f"{path}.{key}" if path else key, theirs.get(key), ours.get(key))
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for index, pair in enumerate(zip(theirs, ours, strict=True)):
            yield from _walk(f"{path}[{index}]", *pair)
    elif _text(theirs) != _text(ours):
        yield path, _text(theirs), _text(ours)


def _text(value: Any) -> str:
    """To clients, null and a missing field are the same."""
    return _ABSENT if value is None else json.dumps(value, sort_keys=True)


def report(
    found: Sequence[Difference], known: Sequence[Known], *, requests: int, show_known: bool
) -> tuple[str, bool]:
    """The text for the user, and whether all differences are known."""
    by_reason: dict[str, list[Difference]] = {}
    for difference in found:
        reason = next((each.reason for each in known if each.covers(difference)), "")
        by_reason.setdefault(reason, []).append(difference)
    new = by_reason.pop("", [])
    lines = []
    for reason, differences in by_reason.items():
        lines.append(f"known ({len(differences)}): {reason}")
        lines += (f"    {each}" for each in differences if show_known)
    lines += (f"NEW: {each}" for each in new)
    differing, failed = len({each.case for each in found}), len({each.case for each in new})
    lines.append(
        f"{requests} requests: {requests - differing} equal, {differing - failed} with known differences, "
        f"{failed} with new ones"
    )
    return "\n".join(lines), not new
