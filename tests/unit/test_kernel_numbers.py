"""`tests/kernel_numbers.py` has all that h9s spells out itself, so the area `arm64` checks all of it."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import h9s
from tests.kernel_numbers import CLASSES, CONSTANTS, LAYOUTS, NOT_IN_HEADERS, OTHER_FORMATS, constants_of

#: A module with one of these passes numbers of its own to the kernel or to a library in C.
_TALKS_TO_C = re.compile(r"import ctypes|ioctl\(|AF_NETLINK|AF_PACKET|sockopt\([\w.]+, _?[A-Z]")
_BUILDS_NETLINK_MESSAGES = re.compile(r"netlink import [^.]*\b(attribute|Request)\b")
#: A format with several values, in the machine's own byte order.
_STRUCTURE = re.compile(r'struct\.\w+\(\s*"([=@]?(?:\d*[a-zA-Z]){2,}|[=@]?\d+[a-rt-zA-Z])"')


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    root = Path(h9s.__file__).parent
    return {
        ".".join(path.relative_to(root).with_suffix("").parts): path.read_text()
        for path in root.rglob("*.py")
    }


def test_every_number_is_compared_with_the_headers_or_is_known_to_be_in_none(sources):
    unknown = []
    for module, source in sources.items():
        if module in CONSTANTS or _TALKS_TO_C.search(source) or _BUILDS_NETLINK_MESSAGES.search(source):
            known = {*dict(constants_of(module)), *NOT_IN_HEADERS.get(module, "").split()}
            names = [name for name in _whole_numbers(source) if not name.endswith("_BYTES")]
            unknown += [f"{module}.{name}" for name in names if name not in known]
    assert unknown == [], "add them to CONSTANTS or NOT_IN_HEADERS in tests/kernel_numbers.py"


def test_every_format_in_the_byte_order_of_the_machine_is_compared_with_the_headers(sources):
    listed = {(module, layout.format) for layout in LAYOUTS for module in layout.modules.split()}
    used = {(module, found) for module, source in sources.items() for found in _STRUCTURE.findall(source)}
    unknown = [(module, found) for module, found in used - listed if found not in OTHER_FORMATS]
    assert unknown == [], "add them to LAYOUTS in tests/kernel_numbers.py"
    assert [(module, found) for module, found in listed if f'"{found}"' not in sources[module]] == []


def test_every_class_of_ctypes_is_compared_with_the_headers(sources):
    pattern = re.compile(r"class (\w+)\(ctypes\.")
    assert {(module, name) for module, text in sources.items() for name in pattern.findall(text)} == {
        *CLASSES
    }


def _whole_numbers(source: str) -> Iterator[str]:
    """Yield the names of a module's constants that are written with nothing but whole numbers."""
    for statement in ast.parse(source).body:
        if not isinstance(statement, ast.Assign):
            continue
        (target,) = statement.targets
        is_tuple = isinstance(statement.value, ast.Tuple) and isinstance(target, ast.Name)
        if not is_tuple and re.fullmatch(r"[-\d\s<|*(),]+", ast.unparse(statement.value)):
            yield from (node.id for node in ast.walk(target) if isinstance(node, ast.Name))
