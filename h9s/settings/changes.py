"""Checks an edited document against the settings in force, and finds the objects that must change."""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, cast

from h9s.api.ingress.acme import ACME_LABEL
from h9s.api.manifests.source_positions import MarkedDict
from h9s.errors import FieldError, InvalidError, RefusedError
from h9s.settings import document, places
from h9s.settings.document import MACHINES, VERSION, InForce, shown
from h9s.settings.schema import FLAG, HIDDEN, LIST, MAPPING, Field, Group
from h9s.settings.table import GROUPS, Acme
from h9s.syntax.suggestions import suggestion

_MAX_ERRORS = 20
#: Without ": " after a key, YAML takes the value, which may be a credential, for a part of the key.
_JOINED_VALUE = re.compile(r"[:=/\s].*", re.DOTALL)


class Changes:
    """What applying a document would do. No line, warning or error quotes a credential."""

    def __init__(self, given: Any, found: InForce) -> None:
        """Compare `given`, the parsed document, with `found`, the settings in force.

        Raises InvalidError with all mistakes, or RefusedError if the document is out of date.
        """
        #: The objects of `InForce` as they should become.
        self.objects = dict(zip(found.objects, copy.deepcopy(list(found.objects.values())), strict=True))
        #: The new values of the groups that change and are not turned off.
        self.groups: list[Group] = []
        #: One line for each change.
        self.lines: list[str] = []
        self.warnings: list[str] = []
        self._found = found
        self._errors: list[FieldError] = []
        if not isinstance(given, dict):
            raise InvalidError("expected a mapping of sections, as `howbectl cluster settings` prints it")
        #: Whether the document is an edited copy of the printed settings, which have a version.
        self._is_printed = VERSION in given
        for name in given:
            with self._at(name):
                if name == MACHINES:
                    self._require_same_machines(given[name])
                elif name != VERSION:
                    _require_known(name, (*GROUPS, MACHINES, VERSION), "section")
                    self._change_section(GROUPS[name], _value(given, name))
        # An outdated document is accepted if it changes nothing.
        if (self.lines or self._errors) and given.get(VERSION, found.version) != found.version:
            raise RefusedError(
                "the settings have changed since this document was printed, so nothing was applied. Print"
                f" them again, or remove the line `{VERSION}` to apply it anyway:"
                + "".join(f"\n  {line}" for line in (*self.lines, *self._errors))
            )
        if self._errors:
            raise refusal(self._errors)
        if self._is_printed:
            self._warn_of_deleted_lines(given)

    @contextmanager
    def _at(self, path: str) -> Iterator[None]:
        """Record an InvalidError of the block under this path, and go on."""
        try:
            yield
        except InvalidError as error:
            self._errors.append(FieldError(_JOINED_VALUE.sub("...", path[:300]), error.message))
            if len(self._errors) >= _MAX_ERRORS:
                raise refusal(self._errors[:_MAX_ERRORS]) from None

    def _require_same_machines(self, given: Any) -> None:
        current = document.machine_values(self._found)
        for path, value in document.leaves(given or {}, (MACHINES,)):
            if path not in current or current[path] != value:
                name = ".".join(path[1:])[:300] or "this"
                raise InvalidError(
                    f"{name} differs from what the machine reports, and cannot be set here: "
                    f"{document.MACHINES_STEP}. To apply the rest, leave this section out"
                )

    def _change_section(self, group: type[Group], given: Any) -> None:
        """Compare one section of the document with its values in force, and record the changes."""
        place, section = group.place, group.section
        if place not in self.objects:
            raise InvalidError(f"{self._found.problems[section]}. To apply the rest, leave this section out")
        # The values in force, by the name of their object. A section with a single object uses the name "".
        current = self._found.values.get(section, {})
        forbids_acme = group is Acme and given == {"allowed": False} and not self._is_printed
        if forbids_acme and not any(ACME_LABEL in each.metadata.labels for each in self.objects[place]):
            # A missing label is printed as false too, but only the label keeps servers from turning ACME on.
            # So the old value is replaced by one that differs from false, which gets the label written.
            current = {"": Acme(cast("bool", None))}
        if given is None and place.is_optional:
            if current or section in self._found.problems:
                self.objects[place].clear()
                self.lines.append(f"{section}: turned off")
        elif not place.is_plural:
            self._change_values(group, _mapping(given, or_null=place.is_optional), current.get(""))
        else:
            for name in _mapping(given):
                with self._at(f"{section}.{name}"):
                    if name not in current or given[name] is None:
                        hint = "" if name in current else suggestion(name, current)
                        raise InvalidError(f"cannot be added or removed here: use {place.managed_by}{hint}")
                    self._change_values(group, _mapping(given[name]), current[name], name)

    def _change_values(
        self, group: type[Group], given: dict[str, Any], old: Group | None, name: str = ""
    ) -> None:
        """Apply one mapping of settings to the group's object. `old` is None if the group is off. `name` is
        the object's name if the section has several objects."""
        path = f"{group.section}.{name}".rstrip(".")
        earlier_errors = len(self._errors)
        before = old or group()
        values = {}
        for key in given:
            with self._at(f"{path}.{key}"):
                _require_known(key, group.fields, "setting")
        for field in group.fields.values():
            with self._at(f"{path}.{field.name}"):
                if field.credential and field.name not in given and group.section in self._found.problems:
                    raise InvalidError(
                        "cannot be kept, because the stored section is invalid: set a value, or null"
                    )
                values[field.attribute] = _new_value(field, given, before)
        if len(self._errors) > earlier_errors:
            return
        new = group(**values)
        if new == old:
            return
        changed = [field for field in group.fields.values() if new[field] != before[field]]
        places.write(new, changed, self.objects[group.place], name)
        self.groups.append(new)
        for field in changed:
            was, now = (_brief(shown(field, each[field])) for each in (before, new))
            # Two different values can look the same: credentials are hidden, and long values are cut.
            self.lines.append(f"{path}.{field.name}: " + ("replaced" if was == now else f"{was} -> {now}"))

    def _warn_of_deleted_lines(self, given: dict[str, Any]) -> None:
        """Warn about lines that were deleted from the printed document.

        The user may expect that to remove the settings.
        """
        missing: list[str] = []
        for section in document.sections(self._found):
            for row in section.rows:
                if not (row.is_default or row.is_fixed or section.name == MACHINES):
                    leaves = document.leaves(row.value, row.path)
                    missing += [_first_missing(given, path) for path, _ in leaves]
        if names := ", ".join(dict.fromkeys(filter(None, missing))):
            self.warnings.append(
                f"the settings that you left out are unchanged: {names}. To reset a setting, set it to null"
            )


def refusal(errors: Iterable[FieldError]) -> InvalidError:
    """Return the error for a document with these mistakes."""
    return InvalidError("the settings were rejected:" + "".join(f"\n  {error}" for error in errors))


def path_in_document(stored: Any, path: str) -> str:
    """Translate the path of an object's field, as the apiserver's errors have it."""
    for section, group in GROUPS.items():
        place = group.place
        if place.kind is not type(stored):
            continue
        for field in group.fields.values():
            if found := re.search(rf"[.\[]{re.escape(field.key)}(?:\]|(\[\d+\]))?$", path):
                name = f".{stored.metadata.name}" if place.is_plural else ""
                return f"{section}{name}.{field.name}{found[1] or ''}"
    return f"{type(stored).__name__} {stored.metadata.name}: {path}"


def _first_missing(given: Any, path: tuple[str, ...]) -> str:
    """Return the path up to the first key that the document lacks. Return "" if it has the whole path, or
    sets a part of it to null."""
    for depth, key in enumerate(path, 1):
        if key not in given:
            return ".".join(path[:depth])
        if (given := given[key]) is None:
            break
    return ""


def _new_value(field: Field, given: dict[str, Any], before: Group) -> Any:
    """Return the value that the document asks for. Raises InvalidError."""
    # `kept` is what a mapping of options starts from. It is `old`, unless the credentials must be dropped.
    old = kept = before[field]
    written = _value(given, field.name) if field.name in given else shown(field, old)
    # `sent_to` names the setting with the address to which this credential is sent. A stored credential must
    # never go to a new address, or whoever edits the address could obtain it.
    if field.sent_to in given and old and given[field.sent_to] != getattr(before, field.sent_to):
        if written == shown(field, old):
            raise InvalidError(
                f"the existing credentials are not sent to a different {field.sent_to}: set new ones, or null"
            )
        kept = field.default
    if written is None:
        value = field.default
    elif field.type is MAPPING:
        value = _merged_options(_mapping(written), dict(kept))
    elif type(written) is type(shown(field, old)) and written == shown(field, old):
        # The document has the value as it was printed, which for a credential is `HIDDEN`.
        value = old
    else:
        value = _parsed(field, given)
    if value != old and field.fixed:
        raise InvalidError(f"cannot be changed: {field.fixed}")
    if value is None:
        raise InvalidError("is required")
    if value == "" and field.default and before.place.layout == "typed":
        raise InvalidError(f"cannot be empty: use null for the default, {field.default}")
    if value != old and (problem := field.check(value)):
        raise InvalidError(problem)
    return value


def _parsed(field: Field, given: dict[str, Any]) -> Any:
    written = given[field.name]
    if field.type is LIST:
        if not isinstance(written, list) or not all(map(_is_word, written)):
            raise InvalidError("must be a list of strings without spaces, such as [a, b]")
        return tuple(written)
    try:
        return field.type.parse(str(written).lower() if field.type is FLAG else _text(given, field.name))
    except ValueError:
        raise InvalidError(f"must be {field.type.name}") from None


def _is_word(value: Any) -> bool:
    return isinstance(value, str) and value.isprintable() and value.split() == [value]


def _merged_options(given: dict[str, Any], options: dict[str, str]) -> tuple[tuple[str, str], ...]:
    """Apply the given options to the stored `options`. Null removes one, and `HIDDEN` keeps its value."""
    for key in given:
        _require_bare_key(key)
        name = key.replace("-", "_")
        if _value(given, key) is None:
            options.pop(name, None)
        elif given[key] != HIDDEN or name not in options:
            options[name] = _text(given, key)
    return tuple(sorted(options.items()))


def _value(given: dict[str, Any], key: str) -> Any:
    # YAML reads a key without a value as null, which would reset the setting. That must not happen because a
    # script's variable is empty or a file was cut off, so null has to be written out.
    if given[key] is None and isinstance(given, MarkedDict) and not given.marks[key].text:
        raise InvalidError("has no value: set one, or null to reset it")
    return given[key]


def _text(given: dict[str, Any], key: str) -> str:
    """Return a scalar as it was written, so that `007` and `no` stay what they show."""
    if isinstance(given[key], dict | list):
        raise InvalidError("must be a single value")
    text = (given.marks[key].text if isinstance(given, MarkedDict) else str(given[key])).strip()
    if text in (HIDDEN, document.REQUIRED):
        raise InvalidError(f"the cluster has no value to keep: set one instead of {text}")
    if text.encode(errors="replace").decode() != text:
        raise InvalidError("must be valid Unicode")
    return text


def _mapping(given: Any, *, or_null: bool = False) -> dict[str, Any]:
    if not isinstance(given, dict):
        raise InvalidError("must be a mapping, or null to turn it off" if or_null else "must be a mapping")
    return given


def _require_bare_key(key: str) -> None:
    if _JOINED_VALUE.search(key):
        raise InvalidError("put a colon and a space between a key and its value")


def _require_known(name: str, known: Collection[str], what: str) -> None:
    _require_bare_key(name)
    if name not in known:
        raise InvalidError(
            f"unknown {what}" + (suggestion(name, known) or f"; valid names are {', '.join(known)}")
        )


def _brief(value: Any) -> str:
    is_plain = isinstance(value, str) and value.isprintable()
    text: str = value if is_plain and value else json.dumps(value)
    return text if len(text) <= 200 else f"{text[:60]}..."
