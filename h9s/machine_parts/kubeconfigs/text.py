"""Reads the text of a user's kubeconfig, and writes it again with as few changes as possible. Pure."""

from __future__ import annotations

import codecs
import json
import re
import textwrap
from typing import Any

import yaml

from h9s.errors import InvalidError

Document = dict[str, Any]

#: The lists of a kubeconfig, and the field that an entry has beside its name.
LISTS = {"clusters": "cluster", "users": "user", "contexts": "context"}
#: The byte order marks, and the encoding that each stands for.
_MARKS = {codecs.BOM_UTF8: "utf-8", codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}


class _Scalar(str):
    """A value that is kept and written back exactly as it was in the file. Interpreting it could change it,
    because Go's and Python's parsers disagree on what `y`, `1e3` or `1:30` mean."""

    node: yaml.ScalarNode


class _Loader(yaml.SafeLoader):
    """A YAML loader that remembers how each scalar was written."""

    def construct_as_written(self, node: yaml.Node) -> _Scalar:
        if not isinstance(node, yaml.ScalarNode):
            raise InvalidError(f"line {node.start_mark.line + 1} has an invalid tag")
        scalar = _Scalar(node.value)
        scalar.node = node
        return scalar

    def construct_collection(self, node: Any) -> Any:
        """Construct a list or a map. Unlike the usual constructors, refuse a value that contains itself."""
        is_list = isinstance(node, yaml.SequenceNode)
        return self.construct_sequence(node) if is_list else self.construct_mapping(node)


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that writes each loaded scalar as it was written."""

    def represent_as_written(self, scalar: _Scalar) -> yaml.ScalarNode:
        return yaml.ScalarNode(scalar.node.tag, scalar.node.value, style=scalar.node.style)


for _type in ("str", "int", "float", "bool", "timestamp", "binary", "value"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_type}", _Loader.construct_as_written)
for _type in ("map", "seq"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_type}", _Loader.construct_collection)
_Dumper.add_representer(_Scalar, _Dumper.represent_as_written)


class KubeconfigText:
    """The content of one file: YAML or JSON, in UTF-8 or UTF-16, with either kind of line ends."""

    def __init__(self, content: bytes) -> None:
        """Parse the content. Raises InvalidError if it is not a kubeconfig. The message quotes nothing,
        because there may be secrets."""
        self._mark = next((mark for mark in _MARKS if content.startswith(mark)), b"")
        self._encoding = _MARKS.get(self._mark, "utf-8")
        try:
            text = content.removeprefix(self._mark).decode(self._encoding)
        except UnicodeDecodeError:
            raise InvalidError("it is neither UTF-8 nor UTF-16") from None
        self._newline = "\r\n" if "\r\n" in text else "\n"
        self._text = text.replace("\r\n", "\n")
        try:
            found, self._is_json = json.loads(text), True
        except (ValueError, RecursionError):
            found, self._is_json = _load(self._text), False
        #: Callers must not change it, because `with_document` compares the new document with it.
        self.document = _checked({} if found is None else found)

    def with_document(self, document: Document) -> bytes:
        """Return the content with another document, in the same format.

        Lines that need no change stay as they are, comments too, unless the layout is unusual.
        """
        if self._is_json:
            text = json.dumps(document, indent=2) + "\n"
        else:
            text = _edit_lines(self._text, self.document, document)
            # `_edit_lines` can go wrong with an unusual layout. The whole document is then written anew.
            if not _means(text, document):
                text = _dump(document)
        return self._mark + text.replace("\n", self._newline).encode(self._encoding)


def _load(text: str) -> Any:
    try:
        return yaml.load(text, _Loader)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        where = f" (line {mark.line + 1}, column {mark.column + 1})" if mark else ""
        raise InvalidError(f"it is not one YAML document{where}") from None
    except RecursionError:
        raise InvalidError("it is nested too deeply") from None


def _dump(value: Any) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True)


def _means(text: str, document: Document) -> bool:
    """Return whether the text is YAML for exactly this document."""
    try:
        return bool(_load(text) == document)
    except InvalidError:
        return False


def _checked(document: Any) -> Document:
    if not isinstance(document, dict) or document.get("kind", "Config") != "Config":
        raise InvalidError("it is not a kubeconfig")
    if document and document.keys().isdisjoint(
        {*LISTS, "apiVersion", "kind", "current-context", "preferences"}
    ):
        raise InvalidError("it has none of the fields of a kubeconfig")
    for name, field in LISTS.items():
        entries = document.get(name) or []
        if not isinstance(entries, list) or not all(
            isinstance(entry, dict) and isinstance(entry.get(field) or {}, dict) for entry in entries
        ):
            raise InvalidError(f"`{name}` is not a list of entries with `name` and `{field}`")
    return document


def _edit_lines(text: str, old: Document, new: Document) -> str:
    """Change the lines of the fields and entries that differ. Assumes that each begins its own line."""
    lines = [f"{line}\n" for line in text.splitlines()]
    root = yaml.compose(text, _Loader)
    # From the end, so that the numbers of earlier lines stay valid.
    for key, value in reversed(root.value if isinstance(root, yaml.MappingNode) else []):
        before = old.get(key.value)
        after = new.get(key.value)
        if before == after:
            continue
        if before and after and isinstance(value, yaml.SequenceNode) and not value.flow_style:
            end = _end(value)
            if added := [entry for entry in after if entry not in before]:
                indent = re.split(r"\S", lines[value.value[0].start_mark.line])[0]
                lines[end:end] = [textwrap.indent(_dump(added), indent)]
            for entry, node in zip(reversed(before), reversed(value.value), strict=False):
                if entry not in after:
                    del lines[node.start_mark.line : _end(node)]
        else:
            lines[key.start_mark.line : _end(value)] = [_dump({key.value: after})]
    return "".join([*lines, *(_dump({name: value}) for name, value in new.items() if name not in old)])


def _end(node: yaml.Node) -> int:
    """Return the number of the line after a value."""
    # PyYAML's end mark of a block includes the comments after it, so take the mark of the block's last item.
    while isinstance(node, yaml.CollectionNode) and not node.flow_style:
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    line = int(node.end_mark.line)
    return line + 1 if node.end_mark.column > 0 else line
