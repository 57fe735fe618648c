"""One Compose file as values: YAML 1.2, with `!reset` and `!override`, and with variables replaced."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

import yaml

from h9s.api.manifests import yaml_text
from h9s.compose.files import MAX_BYTES
from h9s.compose.project import UPDATE_KEY, FromVariable, KeyPath, Model, Places
from h9s.compose.reading.interpolation import interpolate
from h9s.compose.reading.variables import PROJECT_NAME
from h9s.errors import InvalidError

_RESET, _OVERRIDE = "!reset", "!override"
_MAX_VALUES = 50_000
_MAX_DEPTH = 50
_MAX_DOCUMENTS = 100
_BINARY = "tag:yaml.org,2002:binary"
#: What `_for_libyaml` rewrites: tabs before a comment or the end of a line, and anchors with odd characters.
_BEYOND_LIBYAML = re.compile(r"\t[\t ]{0,99}(?=[#\r\n]|\Z)|[&*][\w-]*+[^\s,:\[\]{}]++", re.ASCII)
_NO_TEXT = re.compile(r"[\x00\ud800-\udfff]")
_PWD = re.compile(r"\$\{?PWD\b")


class InWorkingDirectory(str):
    """Text that began with `${PWD}`: as a path, it means the same as one that begins with `./`."""


@dataclass
class Document:
    """The values of a file, and what is known about them."""

    model: Model = field(default_factory=dict)
    places: Places = field(default_factory=Places)
    #: The paths that have `!reset` or `!override`. What earlier files say at these paths does not count.
    replaced: list[KeyPath] = field(default_factory=list)
    #: Variables without a value or a default, and where they are used.
    unset: list[tuple[str, KeyPath]] = field(default_factory=list)


def read_documents(
    text: str, source: str, variables: Mapping[str, str], warn: Callable[[str], None]
) -> list[Document]:
    """Return the documents of a file that are not empty. Raises InvalidError."""

    def build(loader: Any, node: yaml.Node) -> Document | None:
        builder = _Builder(loader, source, variables, warn)
        builder.document.places[()] = source
        model = builder.value(node, ())
        if model is None:
            return None
        if not isinstance(model, dict):
            raise InvalidError(f"{source} is not a Compose file: expected keys such as services")
        builder.document.model = model
        return builder.document

    built = yaml_text.built_documents(
        _for_libyaml(text), build, source=source, max_alias_bytes=4 * MAX_BYTES, reuses_anchors=True
    )
    documents = [*islice(filter(None, built), _MAX_DOCUMENTS + 1)]
    if len(documents) > _MAX_DOCUMENTS:
        raise InvalidError(f"{source} has more than {_MAX_DOCUMENTS} YAML documents")
    return documents


def _for_libyaml(text: str) -> str:
    """Rewrite what Compose accepts and libyaml does not: tabs before comments, and anchors such as `&a.b`.

    Only the parser can tell these from parts of a value, so each is rewritten where the parser stops.
    """
    if not _BEYOND_LIBYAML.search(text):
        return text
    # Each round parses the text again, so a longer text gets fewer rounds.
    max_rounds = 2 * MAX_BYTES // (len(text) + 1)
    for _ in range(max_rounds):
        index = yaml_text.stops_at(text)
        if index is None or not (found := _BEYOND_LIBYAML.match(text, index)):
            break
        # Tabs become spaces, and an odd character becomes its code point: `&a.b` becomes `&a_46_b`.
        plain = re.sub(
            r"[^\w&* -]", lambda odd: f"_{ord(odd[0])}_", found[0].replace("\t", " "), flags=re.ASCII
        )
        text = text[:index] + plain + text[found.end() :]
    return text


class _Builder:
    """A walk over the YAML nodes of one document that builds its values and replaces its variables."""

    def __init__(
        self, loader: Any, source: str, variables: Mapping[str, str], warn: Callable[[str], None]
    ) -> None:
        self._warn = warn
        self.document = Document()
        self._loader = loader
        self._source = source
        self._variables = variables
        #: How many values have been built, and how many characters of text. Both are limited.
        self._count = 0
        self._size = 0

    def value(self, node: yaml.Node, path: KeyPath) -> Any:
        self._count += 1
        if self._count > _MAX_VALUES:
            raise InvalidError(f"{self._source} has more than {_MAX_VALUES} values")
        if len(path) > _MAX_DEPTH:
            raise self.document.places.error(path[:3], "nested too deeply, or an alias of itself")
        if node.tag.startswith("!") and node.tag != _OVERRIDE:
            text = f"the tag {node.tag} is ignored: only !reset and !override are supported"
            self._warn(self.document.places.describe(path, text))
        if isinstance(node, yaml.ScalarNode):
            return self._scalar(node, path)
        if isinstance(node, yaml.SequenceNode):
            items = [item for item in node.value if item.tag != _RESET]
            return [self._placed(item, item, (*path, index)) for index, item in enumerate(items)]
        self._loader.flatten_mapping(node)
        mapping = {}
        # The keys that `<<` merges in now come first, so the mapping's own key of the same name wins.
        for name, (key, item) in {key.value: (key, item) for key, item in node.value}.items():
            if item.tag in (_RESET, _OVERRIDE):
                self.document.replaced.append((*path, name))
            if item.tag == _RESET:
                continue
            # Other top-level `x-` keys are skipped. They hold anchors, which are read where they are used.
            if path or not name.startswith("x-") or name == UPDATE_KEY:
                mapping[name] = self._placed(key, item, (*path, name))
            elif name.startswith("x-h9s"):
                # It may be a misspelled key, of which the conversion warns.
                mapping[name] = self._placed(key, key, (*path, name))
        return mapping

    def _placed(self, start: yaml.Node, node: yaml.Node, path: KeyPath) -> Any:
        """Return the value of `node`, and record the line of `start` as its place."""
        self.document.places[path] = f"{self._source}:{start.start_mark.line + 1}"
        return self.value(node, path)

    def _scalar(self, node: yaml.ScalarNode, path: KeyPath) -> Any:
        # The tag has hidden the scalar's own type, so that is worked out again.
        if node.tag == _OVERRIDE:
            tag = self._loader.resolve(yaml.ScalarNode, node.value, (not node.style, False))
            node = yaml.ScalarNode(tag, node.value, node.start_mark, node.end_mark)
        if node.tag == _BINARY:
            try:
                value = base64.b64decode(node.value).decode()
            except ValueError:
                raise self.document.places.error(path, "expected UTF-8 text in base64") from None
        else:
            value = node.value if node.tag.startswith("!") else yaml_text.scalar(node)
        if isinstance(value, bool) and node.value.lower() not in ("true", "false"):
            # In YAML 1.2, `no` and `on` are text.
            return node.value
        if not isinstance(value, str):
            return value
        inserted: set[str] = set()
        try:
            text = interpolate(
                value, self._variables, lambda name: self.document.unset.append((name, path)), inserted.add
            )
        except InvalidError as error:
            raise self.document.places.error(path, error.message) from error
        self._size += len(text)
        if self._size > 8 * MAX_BYTES:
            raise InvalidError(f"{self._source} is larger than 8 MiB with its variables and aliases")
        if _NO_TEXT.search(text):
            raise self.document.places.error(path, "has a NUL character, or a variable that is not UTF-8")
        if inserted - {PROJECT_NAME} and _can_come_from_secret(path):
            marked = FromVariable(text)
            marked.written = value
            return marked
        return InWorkingDirectory(text) if "volumes" in path and _PWD.match(value) else text


def _can_come_from_secret(path: KeyPath) -> bool:
    """Return whether a container can get the text at this path from a Secret."""
    match path:
        case ("services", _, "environment" | "command" | "entrypoint", *_) | ("configs", _, "content"):
            return True
        case ("services", _, "pre_start", _, "environment" | "command" | "entrypoint", *_):
            return True
    return False
