"""Formats a verdict, which is the state of an object with its cause and the next step, as text."""

from __future__ import annotations

from collections.abc import Sequence

from h9s.diagnosis.verdict import Verdict, one_line, sentence
from h9s.syntax.control_characters import printable


def verdict_text(title: str, verdict: Verdict, *, brief: bool = False, log: Sequence[str] = ()) -> str:
    """Return a verdict as lines that end in a newline. With `brief`, the chain, the evidence and the nodes
    are left out. `log` has the last lines of the verdict's log."""
    details = {
        "Chain": [" > ".join(f"{each.kind.lower()}/{each.name}" for each in verdict.chain)],
        "Evidence": list(map(one_line, verdict.evidence)),
        "Nodes": [f"{name}: {'; '.join(fails)}" for name, fails in verdict.nodes],
    }
    parts = {
        "Cause": [sentence(verdict.cause)],
        **({} if brief else details),
        "Log": [f"| {line}" for line in log],
        "Next step": [sentence(verdict.next_step)],
        "Not seen": [f"{', '.join(verdict.unseen)} (you may not list them)"] if verdict.unseen else [],
    }
    lines = [f"{title}: {one_line(verdict.label) or 'it has no state that could be unhealthy'}"]
    for key, texts in parts.items():
        lines += [f"  {'' if index else f'{key}:':<12}{text}" for index, text in enumerate(texts) if text]
    return printable("".join(f"{line}\n" for line in lines))
