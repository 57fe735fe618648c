"""Shows the settings that are in force, with their sources and without credentials.

The *document* is the YAML of `howbectl cluster settings`. It has one *section* for each group of settings,
and one for the machines. A group's *place* is where in the cluster's objects its values are stored.
"""

from __future__ import annotations

import hashlib
import json
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import yaml

from h9s._pb.cluster_settings_pb2 import MachineReport
from h9s._pb.config_pb2 import Secret
from h9s.api.ingress.acme_dns import PUBLIC_OPTIONS
from h9s.api.manifests import json_mapping, yaml_text
from h9s.settings.places import from_message
from h9s.settings.schema import HIDDEN, MAPPING, Field, Group, Place
from h9s.settings.table import GROUPS, MachineDefaults

#: The two keys of the document that are no groups of settings.
VERSION = "version"
MACHINES = "machines"
MACHINES_ABOUT = "The settings in the local files of each server, and of each worker that runs the Ingress."
MACHINES_STEP = "edit the file on that machine, and run `systemctl reload h9s` there"
REQUIRED = "(required)"
_PEM = re.compile(r"[!-~][ -~]*(?:\n[!-~][ -~]*)*\n?")
_HEAD = f"""\
# Change these settings with `howbectl cluster settings edit`, or `howbectl cluster settings apply -f FILE`.
# What you leave out stays as it is, and so does a credential that says {HIDDEN}.
# null resets a setting to its default, or turns a section off.
"""


@dataclass(frozen=True)
class InForce:
    """The settings as one user has read them."""

    #: The objects of each place that was readable.
    objects: Mapping[Place, list[Any]]
    #: By section, its values (see `places.read`). If each object has values of its own, the inner key is the
    #: object's name. Otherwise the only inner key is "".
    values: Mapping[str, Mapping[str, Group]]
    #: By section, why its values could not be read.
    problems: Mapping[str, str]
    machines: Sequence[MachineReport]

    @property
    def version(self) -> str:
        """A value that changes whenever a setting does.

        Credentials count by the revisions of their Secrets, since a digest of them would let a reader test
        guesses.
        """
        rows = [(row.path, row.value) for group in GROUPS.values() for row in _section(group, self).rows]
        secrets = (each for place, found in self.objects.items() if place.kind is Secret for each in found)
        revisions = [each.metadata.resource_version for each in secrets]
        return "v" + hashlib.sha256(json.dumps([rows, revisions]).encode()).hexdigest()[:12]


class Row(NamedTuple):
    """One value as it is shown. Its path begins with the section."""

    path: tuple[str, ...]
    value: Any
    meaning: str = ""
    is_default: bool = False
    is_fixed: bool = False


class Section(NamedTuple):
    """A group as it is shown. With a `problem`, its values are unknown."""

    name: str
    about: str
    source: str
    rows: Sequence[Row]
    problem: str


def sections(found: InForce) -> list[Section]:
    """Return all sections that a user is shown."""
    about = MACHINES_ABOUT + " Older machines and local clusters do not report it."
    rows = [Row(path, value) for path, value in machine_values(found).items()]
    machines = Section(MACHINES, about, "files on each machine", rows, found.problems.get(MACHINES, ""))
    return [*(_section(group, found) for group in GROUPS.values()), machines]


def _section(group: type[Group], found: InForce) -> Section:
    rows = [
        Row(
            (*filter(None, (group.section, name)), field.name),
            shown(field, values[field]),
            field.meaning,
            is_default=values[field] == field.default,
            is_fixed=bool(field.fixed),
        )
        for name, values in found.values.get(group.section, {}).items()
        for field in group.fields.values()
    ]
    return Section(
        group.section, group.__doc__ or "", str(group.place), rows, found.problems.get(group.section, "")
    )


def shown(field: Field, value: Any) -> Any:
    """Return a value as the document has it, with `HIDDEN` for each credential."""
    if field.type is MAPPING:
        # The only mapping is the options of the DNS provider. Its value is a tuple of pairs.
        return {key: text if key in PUBLIC_OPTIONS else HIDDEN for key, text in value}
    if value is None:
        return None
    return HIDDEN if field.credential and value else field.type.show(value)


def machine_values(found: InForce) -> dict[tuple[str, ...], Any]:
    """Return the values of the section `machines` by their paths, which name the machine and the file."""
    values: dict[tuple[str, ...], Any] = {}
    for report in found.machines:
        shared = from_message(MachineDefaults, report.shared)
        # A machine reports the options of the Ingress only while that is on.
        names = shared.fields if report.shared.ingress else ("vip", "ingress")
        config = {name: shown(field, shared[field]) for name, field in shared.fields.items() if name in names}
        config |= {"worker": report.worker, "stateSnapshots": json_mapping.write(report.state_snapshots)}
        files = {"config.yaml": config, "apiserver.yaml": json_mapping.write(report.apiserver)}
        values.update(leaves(files, (MACHINES, report.name)))
    return values


def leaves(value: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield everything in nested mappings that is no mapping, with its path."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from leaves(inner, (*path, key))
    else:
        yield path, value


def as_yaml(found: InForce) -> str:
    """Return the document. Its comments name the sources, and mark what is a default or fixed."""
    parts = ("\n".join(_lines(section)) + "\n" for section in sections(found))
    return "\n".join((f"{_HEAD}{VERSION}: {found.version}\n", *parts))


def _lines(section: Section) -> Iterator[str]:
    group = GROUPS.get(section.name)
    yield from _comment(section.about)
    yield from _comment(f"Source: {section.source}" + ("" if group else f". To change one, {MACHINES_STEP}."))
    if section.problem:
        yield from _comment(f"{section.name} is not shown: {section.problem}")
    elif section.rows:
        yield from _row_lines(section.rows)
    elif group and group.place.is_optional:
        yield f"{section.name}: null  # off; to turn it on, remove null and fill in these lines"
        for name, field in group.fields.items():
            entry = yaml_text.dump({name: REQUIRED if field.default is None else shown(field, field.default)})
            yield f"#  {entry.rstrip()}"
    else:
        yield f"{section.name}: {{}}"


def _row_lines(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the rows as YAML. Parent keys are written only where they differ from the last row's."""
    last: tuple[str, ...] = ()
    for row in rows:
        for depth, key in enumerate(row.path[:-1]):
            if row.path[: depth + 1] != last[: depth + 1]:
                yield textwrap.indent(yaml_text.dump({key: {}}).removesuffix(" {}\n"), "  " * depth)
        text = yaml_text.dump({row.path[-1]: row.value}).removesuffix("\n")
        items = row.value if isinstance(row.value, list) else [row.value]
        if any(isinstance(it, str) and not it.isprintable() and not _PEM.fullmatch(it) for it in items):
            # Text with line breaks that is no PEM is quoted. As a YAML block it might have empty lines or an
            # end marker, which indenting would spoil.
            quoted = yaml.safe_dump(row.value, default_style='"', default_flow_style=True, width=2**30)
            text = f"{row.path[-1]}: {quoted.rstrip()}"
        if row.is_fixed:
            text += "  # fixed"
        elif row.is_default:
            text += "  # default"
        yield textwrap.indent(text, "  " * (len(row.path) - 1))
        last = row.path


def _comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(text, 108, break_on_hyphens=False)]
