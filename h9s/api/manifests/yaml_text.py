"""Between YAML or JSON text and plain values, as Kubernetes' tools understand them.

Stricter and plainer than PyYAML's own loaders: duplicate keys are errors, dates stay strings, `12:30`
is no number, and every mapping remembers the lines of its keys so that later errors can name them.
Knows nothing of kinds or messages.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import yaml
from yaml.composer import Composer

from h9s.api.manifests.pasted_text import needs_quotes, stray_character
from h9s.api.manifests.source_positions import Mark, MarkedDict, location
from h9s.errors import InvalidError

#: The parser in C where PyYAML was built with it: ten times faster, same results.
_SafeLoader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_SafeDumper: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)

_TAG = "tag:yaml.org,2002:"
#: What unquoted scalars are taken for, as in the tools of Kubernetes: (type, pattern, first characters).
_SCALARS = (
    ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
    ("bool", r"true|True|TRUE|false|False|FALSE|yes|Yes|YES|no|No|NO|on|On|ON|off|Off|OFF", "tTfFyYnNoO"),
    ("int", r"[-+]?(?:0|0b[01]+|0o?[0-7]+|[1-9][0-9_]*|0x[0-9a-fA-F]+)", "-+0123456789"),
    (
        "float",
        r"[-+]?(?:\.[0-9]+|[0-9][0-9_]*(?:\.[0-9_]*)?)(?:[eE][-+]?[0-9]+)?"
        r"|[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)",
        "-+0123456789.",
    ),
    ("merge", r"<<", "<"),
)
_PATTERNS = {_TAG + tag: re.compile(rf"(?:{pattern})\Z") for tag, pattern, _ in _SCALARS}


_MAX_DEPTH = 100
_MAX_ALIAS_BYTES = 16 * 1024 * 1024
#: In the estimate of a document's size, each scalar and collection takes this many bytes besides its text.
_NODE_BYTES = 4
#: An integer with more characters than this is read as infinity, without being converted.
_MAX_INTEGER_LENGTH = 80
#: The line width of written YAML. It is so large that long values are not folded.
_LINE_WIDTH = 2**20
#: The value of a node while it is being built. An alias that meets it refers to its own parent.
_UNFINISHED = object()


def documents(text: str, *, source: str = "", max_alias_bytes: int | None = None) -> Iterator[Any]:
    """Yield the values of all documents in a text, mappings as `MarkedDict`; None for an empty document.

    `source` names the text in errors. Raises InvalidError with the line where it is malformed, or where
    aliases repeat too much: more than `max_alias_bytes` in the whole text, or without that, 16 MiB in one
    document.
    """
    # JSON gets its own parser, because PyYAML mishandles surrogate pairs, tabs and some other white space.
    if text.lstrip()[:1] in ("{", "[") and (value := _json(text)) is not None:
        yield value
        return
    if stray := _stray(text):
        raise _error_at(source, *stray)
    yield from built_documents(text, _document, source=source, max_alias_bytes=max_alias_bytes)


def stray_problem(text: str, source: str) -> str:
    """Return the message about a character that was probably pasted by mistake; "" if there is none."""
    stray = _stray(text)
    return _error_at(source, *stray).message if stray else ""


def _stray(text: str) -> tuple[int, str] | None:
    """Return the line of a character that was probably pasted by mistake, and what is wrong with it."""
    try:
        return stray_character(text, _Loader)
    except (yaml.YAMLError, UnicodeEncodeError):
        # The input is not valid text. The parser will report that.
        return None


def _error_at(source: str, line: int, problem: str) -> InvalidError:
    """Return the error for a problem on a line. Its details have the line and the problem as separate
    fields, for an editor."""
    return InvalidError(location(source, line) + problem).with_details(line=str(line), problem=problem)


def built_documents(
    text: str,
    build: Callable[[Any, yaml.Node], Any],
    *,
    source: str,
    max_alias_bytes: int | None,
    reuses_anchors: bool = False,
) -> Iterator[Any]:
    """Yield the values of all documents in a format that has its own rules for values.

    The limits and errors are those of `documents`. `build` gets PyYAML's loader and the node of each
    document. With `reuses_anchors`, an anchor may be defined again, and holds in later documents too.
    """
    try:
        _check_limits(text, max_alias_bytes)
        loader = _ReusingLoader(text) if reuses_anchors else _Loader(text)
        checked: set[yaml.Node] = set()
        while loader.check_node():
            node = loader.get_node()
            _refuse_duplicate_keys(node, checked)
            yield build(loader, node)
    except yaml.YAMLError as error:
        raise _explained(error, text, source) from error
    except UnicodeEncodeError as error:
        raise InvalidError(location(source, 0) + "not UTF-8 text") from error
    except RecursionError as error:
        raise InvalidError(location(source, 0) + "too many levels of merge keys") from error


def stops_at(text: str) -> int | None:
    """Return the index of the first token that the scanner cannot read.

    Return None if the text is valid, or has an error of another sort.
    """
    try:
        _check_limits(text, None)
    except (yaml.YAMLError, UnicodeEncodeError) as error:
        if isinstance(error, yaml.scanner.ScannerError) and error.context_mark and error.problem_mark:
            mark = error.problem_mark if "tab" in str(error.problem) else error.context_mark
            return mark.index
    return None


def dump(value: object) -> str:
    """Return a value as YAML in block style, with its keys in the given order and texts of several lines as
    `|`."""
    text: str = yaml.dump(
        value,
        Dumper=_Dumper,
        default_flow_style=False,
        sort_keys=False,
        allow_unicode=True,
        width=_LINE_WIDTH,
    )
    return text


class _Loader(_SafeLoader):  # type: ignore[misc]
    """PyYAML's loader, with this module's rules for the types of plain scalars."""

    yaml_implicit_resolvers: dict[str | None, Any] = {}  # noqa: RUF012 - PyYAML's own name and shape


class _ReusingLoader(_Loader):
    """PyYAML's parser with its composer in Python, so that the table of anchors can be changed."""

    check_node = Composer.check_node
    get_node = Composer.get_node
    compose_scalar_node = Composer.compose_scalar_node
    compose_sequence_node = Composer.compose_sequence_node
    compose_mapping_node = Composer.compose_mapping_node

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.anchors: dict[str, yaml.Node] = {}

    def compose_document(self) -> Any:
        # PyYAML forgets the anchors at the end of a document, so they are put back.
        anchors = self.anchors
        node = Composer.compose_document(self)
        self.anchors = anchors
        return node

    def compose_node(self, parent: Any, index: Any) -> Any:
        # PyYAML refuses an anchor that it knows already, so the earlier one is forgotten.
        if not self.check_event(yaml.AliasEvent):
            self.anchors.pop(self.peek_event().anchor, None)
        return Composer.compose_node(self, parent, index)


class _Dumper(_SafeDumper):  # type: ignore[misc]
    """PyYAML's dumper, which writes repeated values in full instead of as aliases."""

    def ignore_aliases(self, _data: object) -> bool:
        return True


for _tag, _, _first in _SCALARS:
    _Loader.add_implicit_resolver(_TAG + _tag, _PATTERNS[_TAG + _tag], list(_first))
    # Strings that any YAML reader could take for something else are quoted: PyYAML's rules and ours.
    _Dumper.add_implicit_resolver(_TAG + _tag, _PATTERNS[_TAG + _tag], list(_first))


def _represent_str(dumper: Any, text: str) -> Any:
    one_line = '"' if needs_quotes(text) else None
    return dumper.represent_scalar(_TAG + "str", text, style="|" if "\n" in text else one_line)


_Dumper.add_representer(str, _represent_str)


def _document(loader: Any, node: yaml.Node) -> Any:
    return _value(loader, node, {})


def _value(loader: Any, node: yaml.Node, built: dict[yaml.Node, Any]) -> Any:
    """Return the value of a node. Each node is built once, however often aliases repeat it."""
    if isinstance(node, yaml.ScalarNode):
        return scalar(node)
    if node not in built:
        built[node] = _UNFINISHED
        if isinstance(node, yaml.SequenceNode):
            built[node] = [_value(loader, item, built) for item in node.value]
        else:
            built[node] = _mapping(loader, node, built)
    if built[node] is _UNFINISHED:
        raise _error("an alias that refers to its own parent", node)
    return built[node]


def _mapping(loader: Any, node: yaml.Node, built: dict[yaml.Node, Any]) -> MarkedDict:
    loader.flatten_mapping(node)
    mapping = MarkedDict(node.start_mark.line + 1)
    for key, value in node.value:
        # A key stays the text that is written, so `on:` and `80:` are strings.
        mapping[key.value] = _value(loader, value, built)
        text = value.value if isinstance(value, yaml.ScalarNode) else ""
        mapping.marks[key.value] = Mark(key.start_mark.line + 1, text)
    return mapping


def scalar(node: yaml.ScalarNode) -> Any:
    """Return the value of a scalar node. Call it only within `built_documents`, which explains its errors."""
    text: str = node.value
    if node.tag == _TAG + "str":
        return text
    pattern = _PATTERNS.get(node.tag)
    if pattern is None or not pattern.match(text):
        raise _error(f"{text!r} cannot be read as {node.tag}", node)
    match node.tag.removeprefix(_TAG):
        case "null":
            return None
        case "bool":
            return text.lower() in ("true", "yes", "on")
        case "int":
            return _integer(text.replace("_", ""))
        case "float":
            return float(text.replace("_", "").lower().replace(".inf", "inf").replace(".nan", "nan"))
    return text


def _integer(text: str) -> float:
    """Return the value as an int, or infinity if the text is too long."""
    if len(text) > _MAX_INTEGER_LENGTH:
        return float("inf")
    sign = -1 if text[0] == "-" else 1
    digits = text.lstrip("+-")
    if re.fullmatch(r"0[0-7]+", digits):
        # In YAML 1.1, a leading zero makes a number octal.
        digits = "0o" + digits
    return sign * int(digits, 0)


def _error(problem: str, place: Any) -> yaml.YAMLError:
    return yaml.constructor.ConstructorError(None, None, problem, place.start_mark)


def _check_limits(text: str, max_alias_bytes: int | None) -> None:
    """Refuse a text that is nested too deeply, or whose aliases repeat too much.

    PyYAML builds nodes recursively, in C without a limit, so deep nesting would end the process. And aliases
    of aliases double a document with each line.
    """
    # `size` estimates the bytes so far with all aliases expanded. `repeated` is what aliases have added.
    size = repeated = 0
    limit = _MAX_ALIAS_BYTES if max_alias_bytes is None else max_alias_bytes
    anchor_sizes: dict[str | None, int] = {}
    # For each collection that has not ended yet: its anchor, and `size` at its start.
    open_collections: list[tuple[str | None, int]] = []
    for event in yaml.parse(text, Loader=_Loader):
        if isinstance(event, yaml.ScalarEvent):
            anchor_sizes[event.anchor] = len(event.value) + _NODE_BYTES
            size += anchor_sizes[event.anchor]
        elif isinstance(event, yaml.CollectionStartEvent):
            open_collections.append((event.anchor, size))
            size += _NODE_BYTES
            if len(open_collections) > _MAX_DEPTH:
                raise _error("nested too deeply", event)
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, start = open_collections.pop()
            anchor_sizes[anchor] = size - start
        elif isinstance(event, yaml.AliasEvent):
            size += anchor_sizes.get(event.anchor, 0)
            repeated += anchor_sizes.get(event.anchor, 0)
            if repeated > limit:
                raise _error(f"aliases repeat more than {limit} bytes", event)
        elif isinstance(event, yaml.DocumentStartEvent) and max_alias_bytes is None:
            repeated = 0


def _refuse_duplicate_keys(node: yaml.Node, visited: set[yaml.Node]) -> None:
    if node in visited or isinstance(node, yaml.ScalarNode):
        return
    visited.add(node)
    if isinstance(node, yaml.SequenceNode):
        for item in node.value:
            _refuse_duplicate_keys(item, visited)
        return
    keys: set[str] = set()
    for key, value in node.value:
        if not isinstance(key, yaml.ScalarNode):
            raise _error("a key must be a string", key)
        if key.value in keys and key.tag != _TAG + "merge":
            raise _error(f"duplicate key {key.value!r}", key)
        keys.add(key.value)
        _refuse_duplicate_keys(value, visited)


def _json(text: str) -> Any:
    """Return the value of a JSON text, or None if it is not valid JSON or repeats a key."""
    try:
        return json.loads(text, object_pairs_hook=_unique)
    except (ValueError, RecursionError):
        return None


def _unique(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    mapping = dict(pairs)
    if len(mapping) < len(pairs):
        raise ValueError("duplicate keys")
    return mapping


def _explained(error: yaml.YAMLError, text: str, source: str) -> InvalidError:
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    line = mark.line + 1 if mark else 0
    problem = getattr(error, "problem", None) or getattr(error, "reason", None) or str(error)
    if problem == "exceeded maximum nesting depth":
        # The scanner reads ahead, and can reach its own limit before `_check_limits` sees the nesting.
        problem = "nested too deeply"
    lines = text.splitlines()
    if 0 < line <= len(lines) and "\t" in lines[line - 1]:
        problem += " (YAML is indented with spaces, not with tabs)"
    return _error_at(source, line, f"malformed YAML: {problem}")
