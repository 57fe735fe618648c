"""Writes Prometheus' text format, for metrics that are computed for one scrape. Pure.

prometheus_client needs all samples of a metric as objects at once. This needs only the text, and takes the
samples object by object, so that a caller can pause in between.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class Exposition:
    """The answer to one scrape."""

    def __init__(self, *, at: float | None = None) -> None:
        """Begin an empty answer.

        `at` is the time stamp of all samples in seconds since 1970, or None for no stamp.
        """
        #: What follows the value in each sample's line: the time stamp in milliseconds, if any.
        self._line_end = "\n" if at is None else f" {int(at * 1000)}\n"
        #: The text of each metric so far, by its name. All `Samples` of this answer append to it.
        self._families: dict[str, bytearray] = {}

    def of(self, **labels: str) -> Samples:
        """Return a Samples that adds samples with these labels."""
        return Samples(self._families, label_text(labels), self._line_end)

    def families(self) -> list[bytearray]:
        """Return the text, in one piece for each metric."""
        return list(self._families.values())

    def text(self) -> str:
        """Return the whole text."""
        return b"".join(self._families.values()).decode()


class Samples:
    """A writer of samples with some common labels into an `Exposition`."""

    def __init__(self, families: dict[str, bytearray], labels: str, end: str) -> None:
        self._families = families
        self._line_end = end
        self._labels = labels

    def of(self, **labels: str) -> Samples:
        """Return a Samples with these labels in addition."""
        return Samples(self._families, self._labels + label_text(labels), self._line_end)

    def add(self, name: str, description: str, value: float | None, /, **labels: str) -> None:
        """Add a sample, unless its value is unknown (None). A name with `_total` is a counter."""
        if value is None:
            return
        family = self._families.get(name)
        if family is None:
            kind = "counter" if name.endswith("_total") else "gauge"
            head = f"# HELP {name} {description}\n# TYPE {name} {kind}\n"
            family = self._families[name] = bytearray(head.encode())
        # Each label has a comma before it, and the first comma is cut off.
        all_labels = (self._labels + label_text(labels) if labels else self._labels)[1:]
        # The unary plus turns True and False into 1 and 0.
        rest = f" {+value}{self._line_end}"
        family += (f"{name}{{{all_labels}}}{rest}" if all_labels else name + rest).encode()

    def add_choice(self, name: str, description: str, label: str, choices: Iterable[str], value: str) -> None:
        """Add a sample for each choice: 1 for the one that is `value`, 0 for the others."""
        for choice in choices:
            Samples(self._families, f'{self._labels},{label}="{choice}"', self._line_end).add(
                name, description, choice == value
            )


def label_text(labels: Mapping[str, str]) -> str:
    """Return labels as samples have them, each with a comma before it."""
    return "".join([f',{name}="{_escaped(value)}"' for name, value in labels.items()])


def _escaped(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
