"""The pages of docs/reference are up to date, and their tables leave nothing out."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from h9s.conventions.routing import annotations as ingress_annotations
from tools.reference import annotation_tables, settings
from tools.reference.pages import PAGES, path_of, wanted_text
from tools.reference.sources import modules

#: Set by h9s for its own processes, or by tests.
INTERNAL_VARIABLES = re.compile(r"H9S_(\w+_FD|TEST_\w+|DEVICE_)")


@pytest.mark.parametrize("name", PAGES)
def test_a_page_is_what_the_code_says(name: str):
    assert path_of(name).read_text(encoding="utf-8") == wanted_text(name), "run scripts/reference"


def test_the_ingress_annotations_are_those_that_the_code_reads():
    source = Path(ingress_annotations.__file__).read_text()
    read = {
        name.format(kind=kind)
        for name in re.findall(r'reader\.get\(\s*f?"([^"]+)"', source)
        for kind in ("permanent", "temporal")
    }
    assert {name for names in annotation_tables.INGRESS for name in names.split()} == read


def test_the_variables_are_those_that_the_code_names():
    named = {name for text in modules().values() for name in re.findall(r'"(H9S_[A-Z_]+)"', text)}
    listed = {name for names, _, _ in settings.VARIABLES for name in names if name.startswith("H9S_")}
    assert listed == {name for name in named if not INTERNAL_VARIABLES.fullmatch(name)}


def test_the_example_objects_have_every_computed_metric():
    meanings = {
        call.args[1].value
        for path, text in modules().items()
        if path.parent.name == "state_metrics" or path.name == "prometheus.py"
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call)
        and re.search(r"\badd(_choice)?$", ast.unparse(call.func))
        and len(call.args) > 2
        and isinstance(call.args[1], ast.Constant)
    }
    page = path_of("metrics").read_text(encoding="utf-8")
    assert len(meanings) > 100
    assert [meaning for meaning in meanings if f"| {meaning!s} |" not in page] == []
