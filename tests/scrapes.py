"""Reads Prometheus' text format in tests, with the reference parser."""

from __future__ import annotations

from prometheus_client.parser import text_string_to_metric_families


class Scrape:
    """One answer. It must be valid: no metric and no series comes twice."""

    def __init__(self, text: str | bytes) -> None:
        families = list(text_string_to_metric_families(text if isinstance(text, str) else text.decode()))
        self.samples = [sample for family in families for sample in family.samples]
        self.names = {sample.name for sample in self.samples}
        assert len({(family.name, family.type) for family in families}) == len(families)
        series = {(sample.name, *sorted(sample.labels.items())) for sample in self.samples}
        assert len(series) == len(self.samples)

    def values(self, name: str, /, **labels: str) -> list[float]:
        """The values of the series that have at least these labels."""
        return [
            one.value for one in self.samples if one.name == name and labels.items() <= one.labels.items()
        ]
