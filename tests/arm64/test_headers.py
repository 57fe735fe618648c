"""The numbers and structures that h9s spells out itself are those of the headers, on arm64 and on x86-64.

Each test writes assertions in C, which the compiler for that architecture checks. Nothing is run.
"""

from __future__ import annotations

import ctypes
import re
import shutil
import struct
import subprocess
from collections.abc import Callable, Iterator
from importlib import import_module

import pytest

from cluster.slowness import scaled
from tests.kernel_numbers import CLASSES, CONSTANTS, DECLARATIONS, LAYOUTS, constants_of

pytestmark = pytest.mark.slow

#: Returns the compiler's complaints about conditions in C.
Compiler = Callable[[list[str]], list[str]]


@pytest.fixture(params=["aarch64", "x86_64"])
def untrue(request: pytest.FixtureRequest) -> Compiler:
    compiler = f"{request.param}-linux-gnu-gcc"
    if shutil.which(compiler) is None:
        pytest.skip(f"needs {compiler}")

    def complaints(conditions: list[str]) -> list[str]:
        source = DECLARATIONS + "".join(f'_Static_assert({each}, "{each}");\n' for each in conditions)
        command = [compiler, "-fsyntax-only", "-xc", "-"]
        done = subprocess.run(command, input=source, capture_output=True, text=True, timeout=scaled(120))
        errors = [line for line in done.stderr.splitlines() if "error" in line]
        assert bool(errors) == bool(done.returncode), done.stderr
        return errors

    return complaints


def test_a_number_that_differs_between_the_architectures_is_noticed(untrue: Compiler):
    assert len(untrue(["O_DIRECT == 040000", "O_DIRECT == 0200000"])) == 1
    assert untrue(["(O_DIRECT == 0200000) == (SYS_openat == 56)"]) == []


def test_constants_have_the_values_of_the_headers(untrue: Compiler):
    conditions = []
    for module in CONSTANTS:
        for name, expressions in constants_of(module):
            value = getattr(import_module(f"h9s.{module}"), name)
            values = value if isinstance(value, tuple) else (value,)
            for number, expression in zip(values, expressions.split(","), strict=True):
                conditions.append(f"/* {module}.{name} */ ({expression}) == {number}")
    assert untrue(conditions) == []


def test_formats_have_the_fields_and_sizes_of_the_structures(untrue: Compiler):
    conditions = []
    for layout in LAYOUTS:
        structure = f"struct {layout.structure}"
        start = f"offsetof({structure}, {layout.start})" if layout.start else "0"
        for field, (offset, size) in zip(layout.fields.split(), _places(layout.format), strict=True):
            conditions += _field_is_at(structure, field, f"{start} + {offset}", size)
        if not layout.start:
            conditions.append(f"sizeof({structure}) == {struct.calcsize(layout.format)}")
    assert untrue(conditions) == []


def test_classes_have_the_fields_of_the_structures_and_room_for_them(untrue: Compiler):
    # ctypes lays out the classes for this machine. That holds for both if their types have the same sizes.
    conditions = [f"sizeof(long) == {ctypes.sizeof(ctypes.c_long)}"]
    for (module, name), (structure, fields) in CLASSES.items():
        own = getattr(import_module(f"h9s.{module}"), name)
        conditions.append(f"sizeof(struct {structure}) <= {ctypes.sizeof(own)}")
        for own_field, field in fields.items():
            place = getattr(own, own_field)
            conditions += _field_is_at(f"struct {structure}", field, place.offset, place.size)
    assert untrue(conditions) == []


def _field_is_at(structure: str, field: str, offset: int | str, size: int) -> list[str]:
    return [f"offsetof({structure}, {field}) == {offset}", f"sizeof((({structure} *)0)->{field}) == {size}"]


def _places(layout: str) -> Iterator[tuple[int, int]]:
    """Yield the offset and the size of each value in a format of `struct`."""
    order = "=" if layout.startswith("=") else ""
    so_far = order
    for count, letter in re.findall(r"(\d*)([a-zA-Z])", layout):
        for item in [count + letter] if letter in "sx" else [letter] * int(count or 1):
            so_far += item
            size = struct.calcsize(order + item)
            if letter != "x":
                yield struct.calcsize(so_far) - size, size
