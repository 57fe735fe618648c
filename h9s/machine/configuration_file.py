"""Writes options of the command line into the configuration file, so that later starts need none."""

from __future__ import annotations

from pathlib import Path

import yaml

from h9s._pb import machine_pb2
from h9s.api.manifests import json_mapping
from h9s.errors import UsageError, usage_error_from_os
from h9s.files.durable import replace_file


def with_options(text: str, options: machine_pb2.MachineConfiguration, *, source: str) -> str:
    """Return the YAML text with these settings. Everything else stays as it is, comments too.

    Raises UsageError if the text is not a mapping in block style.
    """
    for name, value in json_mapping.write(options).items():
        begin, end = _place_of(name, text, source)
        # Options set only some fields of `network`, so keep its other fields.
        others = yaml.safe_load(text).get(name) if name == "network" and begin < end else None
        merged = {**others, **value} if others else value
        entry = yaml.safe_dump({name: merged}, sort_keys=False, allow_unicode=True, width=1000)
        before = text[:begin]
        after = text[end:]
        if before and not before.endswith("\n"):
            before += "\n"
        text = before + entry + after
    return text


def save_options(path: Path, options: machine_pb2.MachineConfiguration) -> bool:
    """Write these settings into the file, unless it has them. Return whether it has changed.

    Raises UsageError if it cannot be written.
    """
    if not options.ListFields():
        return False
    with usage_error_from_os(f"cannot write {path}"):
        before = _decode(path.read_bytes()) if path.exists() else ""
        after = with_options(before, options, source=str(path))
        if after == before:
            return False
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, after.encode(), mode=0o644)
    return True


def _place_of(name: str, text: str, source: str) -> tuple[int, int]:
    """Return where the entry of a top-level name begins and ends; at the end of the text if there is none."""
    root = yaml.compose(text, Loader=yaml.SafeLoader)
    if root is None:
        return len(text), len(text)
    if not isinstance(root, yaml.MappingNode) or root.flow_style:
        raise UsageError(f"{source}: settings can only be added to a mapping with one entry per line")
    for key, value in root.value:
        if key.value == name:
            end = text.find("\n", _end_of(value))
            return key.start_mark.index, len(text) if end < 0 else end + 1
    return len(text), len(text)


def _end_of(node: yaml.Node) -> int:
    """Return where a value ends."""
    # PyYAML's end mark of a block includes the comments after it, so take the mark of the block's last item.
    if isinstance(node, yaml.CollectionNode) and not node.flow_style and node.value:
        last = node.value[-1]
        return _end_of(last[1] if isinstance(last, tuple) else last)
    end: int = node.end_mark.index
    return end


def _decode(content: bytes) -> str:
    """Return the text of a file, without a byte-order mark."""
    encoding = "utf-16" if content[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig"
    return content.decode(encoding)
