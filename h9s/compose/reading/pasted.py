"""Reads a *pasted* Compose file: one that a user sends to a server as text, without any other files.

No file or variable of the server may get into the result.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from h9s.compose.project import KeyPath, Model, Places, refuse
from h9s.compose.reading.long_syntax import LongSyntax

_REFUSAL = (
    "it needs files from your machine, which a pasted file does not include: use `howbectl stack deploy`"
)


def rewrite_pasted(model: Model, variables: dict[str, str], places: Places) -> list[str]:
    """Rewrite a pasted model as `LongSyntax.rewrite` does.

    Raises InvalidError if any key needs another file.
    """
    warnings = _WithoutHome(Path("/"), variables, places).rewrite(model)
    refuse([places.describe(path, _REFUSAL) for path in _needing_files(model)])
    return warnings


class _WithoutHome(LongSyntax):
    """A LongSyntax that looks at neither the home folder nor the devices of this machine."""

    def path(self, text: str) -> str:
        return super().path(text.lstrip("~"))

    def _device(self, text: str) -> str:
        return text


def _needing_files(model: Model) -> Iterator[KeyPath]:
    if model.get("include"):
        yield ("include",)
    for name, service in model.get("services", {}).items():
        yield from (("services", name, key) for key in ("build", "env_file", "label_file") if key in service)
        if "file" in service.get("extends", ()):
            yield "services", name, "extends"
        volumes = enumerate(service.get("volumes", ()))
        yield from (("services", name, "volumes", index) for index, each in volumes if each.get("local"))
    for section in ("configs", "secrets"):
        yield from (
            (section, name, "file") for name, each in model.get(section, {}).items() if "file" in each
        )
