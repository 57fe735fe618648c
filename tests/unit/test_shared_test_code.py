"""Rules for how tests share their code."""

import ast
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
BUILDERS = TESTS / "builders"


def imported_from_tests(source):
    """Yield the dotted names below `tests` that the source imports, both modules and their members."""
    for statement in ast.walk(ast.parse(source)):
        if isinstance(statement, ast.Import):
            names = [alias.name for alias in statement.names]
        elif isinstance(statement, ast.ImportFrom):
            names = [f"{statement.module}.{alias.name}" for alias in statement.names]
        else:
            continue
        yield from (name for name in names if name.startswith("tests."))


def imported_from_test_files(source):
    return [name for name in imported_from_tests(source) if ".test_" in name]


def own_pods_and_nodes(source):
    """Return the names of the functions that pass for a general builder of pods or nodes."""
    functions = [each for each in ast.parse(source).body if isinstance(each, ast.FunctionDef)]
    # A fixture, which has a decorator, is a simulated node and not an object of the API.
    names = [each.name for each in functions if not each.decorator_list]
    return [name for name in names if name in ("pod", "node", "make_pod", "make_node")]


def violations(find, paths):
    found = {str(path.relative_to(TESTS)): find(path.read_text()) for path in paths}
    return {path: names for path, names in found.items() if names}


def test_nothing_imports_from_a_test_file():
    found = violations(imported_from_test_files, TESTS.rglob("*.py"))
    assert found == {}, "move what is shared into tests/builders, or into a module beside the tests"


def test_the_rule_for_imports_finds_what_it_forbids():
    lines = ["from tests.a.test_b import c", "from tests.a import test_d", "import tests.test_e"]
    lines += ["from tests.a.support import f", "from aiohttp.test_utils import g"]
    found = imported_from_test_files("\n".join(lines))
    assert found == ["tests.a.test_b.c", "tests.a.test_d", "tests.test_e"]


def test_builders_import_nothing_from_the_folders_of_tests():
    def outside_builders(source):
        return [name for name in imported_from_tests(source) if not name.startswith("tests.builders.")]

    assert violations(outside_builders, BUILDERS.glob("*.py")) == {}


def test_there_is_one_builder_of_pods_and_one_of_nodes():
    found = violations(own_pods_and_nodes, TESTS.rglob("*.py"))
    advice = "use the shared builder, or name the variant after what is special about it"
    assert found == {"builders/nodes.py": ["node"], "builders/pods.py": ["pod"]}, advice
