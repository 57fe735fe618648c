"""Rules of the whole code base that no linter knows."""

from __future__ import annotations

import ast
import functools
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MODULES = sorted(path for path in (ROOT / "h9s").rglob("*.py") if "_pb" not in path.parts)

#: Attributes that ask the machine for time or chance: those come from outside, so that a seed decides.
FORBIDDEN_CALLS = {
    "time": {"time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns"},
    "datetime": {"now", "utcnow", "today"},
    "date": {"today"},
    "random": {
        "random",
        "randint",
        "choice",
        "choices",
        "shuffle",
        "uniform",
        "randrange",
        "getrandbits",
        "sample",
    },
    "uuid": {"uuid1", "uuid4"},
    "os": {"urandom", "getrandom"},
    "secrets": {"token_bytes", "token_hex", "token_urlsafe", "randbits", "choice"},
}
#: The clock itself, and a program that runs alone in a bare interpreter.
OWNERS = {ROOT / "h9s" / "clock.py", ROOT / "h9s" / "kubelet" / "process" / "shim.py"}


@functools.cache
def tree_of(path: Path) -> ast.AST:
    return ast.parse(path.read_text())


@pytest.fixture(scope="module", autouse=True)
def _forget_trees() -> Iterator[None]:
    yield
    tree_of.cache_clear()


def forbidden_calls(tree: ast.AST) -> Iterator[str]:
    imported = {
        alias.asname or alias.name: alias.name
        for node in ast.walk(tree)
        if isinstance(node, ast.Import)
        for alias in node.names
    }
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and node.module in FORBIDDEN_CALLS:
            for alias in node.names:
                if alias.name in FORBIDDEN_CALLS[node.module]:
                    yield f"line {node.lineno}: from {node.module} import {alias.name}"
        if not (isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)):
            continue
        owner = node.func.value
        name = owner.attr if isinstance(owner, ast.Attribute) else getattr(owner, "id", "")
        module = imported.get(name, name)
        is_module = isinstance(owner, ast.Attribute) or name in imported or name in ("datetime", "date")
        if is_module and node.func.attr in FORBIDDEN_CALLS.get(module, ()):
            yield f"line {node.lineno}: {module}.{node.func.attr}()"


def test_time_and_chance_come_from_outside():
    found = {
        str(path.relative_to(ROOT)): list(forbidden_calls(tree_of(path)))
        for path in MODULES
        if path not in OWNERS
    }
    assert {path: calls for path, calls in found.items() if calls} == {}


def test_the_rule_finds_what_it_forbids():
    source = "import time, random as chance\nfrom uuid import uuid4\ntime.time()\nchance.choice([1])\n"
    source += "rng.choice([1])\n"
    found = list(forbidden_calls(ast.parse(source)))
    assert found == ["line 2: from uuid import uuid4", "line 3: time.time()", "line 4: random.choice()"]


def imported_modules(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.module or ""


def test_the_product_does_not_know_its_tools():
    assert len(MODULES) > 100
    for path in MODULES:
        tops = {name.split(".")[0] for name in imported_modules(tree_of(path))}
        assert not tops & {"cluster", "benchmarks", "tests"}, path


#: The command lines. No daemon runs their code.
COMMAND_LINES = ("cli/", "machine/commands/")


def imports_of_command_lines(tree: ast.AST) -> Iterator[str]:
    """The full names of what is imported from a command line, also inside functions."""
    packages = tuple(f"h9s.{folder.replace('/', '.')}" for folder in COMMAND_LINES)
    for node in ast.walk(tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            names = (prefix + alias.name for alias in node.names)
            yield from (name for name in names if f"{name}.".startswith(packages))


def test_only_command_lines_import_howbectl():
    """Its code prints, asks questions and names options. Importing another command line would load it too."""
    found = set()
    for path in MODULES:
        module = str(path.relative_to(ROOT / "h9s"))
        if not module.startswith(COMMAND_LINES):
            found |= {(module, name) for name in imports_of_command_lines(tree_of(path))}
    assert found == set(), "move the code out of h9s.cli, and give it a Reporter"


def test_the_rule_for_howbectl_finds_what_it_forbids():
    source = "import h9s.cli.root, h9s.client\nfrom h9s import cli, clock\n"
    source += "def f(): from h9s.cli.errors import confirm"
    found = list(imports_of_command_lines(ast.parse(source)))
    assert found == ["h9s.cli.root", "h9s.cli", "h9s.cli.errors.confirm"]


def test_no_regular_expression_repeats_a_group_possessively():
    """Python before 3.11.5 (Debian 12) lets `(?:ab?c)*+` match all of "aca". Use `h9s.syntax.patterns`."""
    possessive = re.compile(r"(?<![\\(])\)(?:[*+?]|\{[\d,]+\}\}?)\+")
    found = [
        f"{path.relative_to(ROOT)}:{number}"
        for path in MODULES
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if possessive.search(line)
    ]
    assert found == []


#: Those who may rename and sync by themselves, and why.
OWN_FILE_HANDLING = {
    "files/durable.py": "does it for all others",
    "files/rotating_writer.py": "rotates logs",
    "pki.py": "a key follows its certificate",
    "kubelet/kernel/remove_tree.py": "moves folders by their descriptors",
    "raft/log/storage.py": "the journal, which is appended to",
    "kubelet/process/shim.py": "runs alone in a bare interpreter",
    "kubelet/images/store.py": "an archive's name is known only when it is whole",
    "machine/state_snapshots/create.py": "others look for the unfinished file by its name",
    "cli/commands/user/files.py": "two files or none",
    "kubelet/replication/files.py": "preallocates, and writes in place so that a full disk stops nothing",
    "machine/checks/disks.py": "measures a sync",
}


def replaces_or_syncs(tree: ast.AST) -> Iterator[int]:
    """The lines. `Path.replace` has one argument, `str.replace` more. Moving by `Path.rename` is allowed."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
            is_of_os = ast.unparse(node.func) in ("os.replace", "os.rename", "os.fsync", "os.fdatasync")
            is_of_path = node.func.attr == "replace" and len(node.args) == 1 and not node.keywords
            if is_of_os or (is_of_path and not isinstance(node.args[0], ast.Constant)):
                yield node.lineno


def test_files_are_replaced_and_synced_in_one_place():
    found = {str(path.relative_to(ROOT / "h9s")) for path in MODULES if any(replaces_or_syncs(tree_of(path)))}
    assert found - OWN_FILE_HANDLING.keys() == set(), "use h9s.files.durable"


def test_the_rule_for_files_finds_what_it_forbids():
    source = "new.replace(path)\nos.fsync(3)\ntext.replace('a', 'b')\n"
    assert list(replaces_or_syncs(ast.parse(source))) == [1, 2]


#: Those who may start programs by themselves, and why.
OWN_PROGRAM_STARTS = {
    "programs/runner.py": "does it for all others",
    "programs/processes.py": "its processes outlive their parent",
    "machine/upgrade/process.py": "the upgrade outlives its parent",
    "kubelet/volume_snapshots/claim_users.py": "the guard outlives its parent",
    "kubelet/volume_snapshots/thaw_timer.py": "runs alone in a bare interpreter",
    "restic/dead_mans_switch.py": "runs alone in a bare interpreter",
    "files/staging.py": "a small program that starts for each volume",
    "git_commit.py": "setup.py loads it, and it is in the lowest layer",
    "programs/worker_processes.py": "keeps a pool of workers",
    "machine_parts/images/debian.py": "reads a stream without an event loop",
    "local_cluster/manager.py": "runs several at once without an event loop",
    "testing/namespaces.py": "only tests use it",
}
_STARTS_PROGRAM = re.compile(
    r"subprocess_(exec|shell)\b|\bPopen\(|\bos\.(system|popen|(posix_)?spawn\w*)\("
    r"|\bsubprocess(\.| import .*)\b(run|call|check_call|check_output|get\w*output)\b"
)


def test_programs_are_started_in_one_place():
    found = {
        str(path.relative_to(ROOT / "h9s")) for path in MODULES if _STARTS_PROGRAM.search(path.read_text())
    }
    assert found == OWN_PROGRAM_STARTS.keys(), "use h9s.programs.runner"


#: Those whose threads may wait for the event loop, and why the loop never waits for them in turn.
OWN_WAITS_FOR_THE_LOOP = {
    "monitoring/metrics.py": "the server's own threads, which wait for a limited time",
    "ingress/acme/transport.py": "each session has its own thread, which shares nothing",
    "transfers/archives.py": "its threads wait only for a call, which needs no thread",
    "cli/terminal.py": "its own thread, which only reads the terminal",
    "testing/namespaces.py": "only tests use it",
}
#: Those who may hand a callback to the event loop from a thread, and do not wait for it.
OWN_CALLS_INTO_THE_LOOP = {
    "programs/daemon.py",
    "programs/hangs/signals.py",
    "raft/log/disk_worker.py",
    "testing/namespaces.py",
}


def modules_with(word: str) -> set[str]:
    return {str(path.relative_to(ROOT / "h9s")) for path in MODULES if word in path.read_text()}


def test_no_thread_waits_for_the_event_loop():
    """It may hold a lock or a shared thread that the loop needs. Then both wait for ever."""
    advice = "give the thread a snapshot, and take its result on the loop"
    assert modules_with("run_coroutine_threadsafe") - OWN_WAITS_FOR_THE_LOOP.keys() == set(), advice
    assert modules_with("call_soon_threadsafe") - OWN_CALLS_INTO_THE_LOOP == set(), advice


def locking_properties(tree: ast.AST) -> Iterator[int]:
    """The lines that name `functools.cached_property`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and node.module == "functools":
            yield from (node.lineno for alias in node.names if alias.name == "cached_property")
        elif isinstance(node, ast.Attribute) and node.attr == "cached_property":
            yield node.lineno


def test_no_property_is_cached_under_a_lock():
    """Before Python 3.12, all instances share that lock: the event loop would wait for any thread."""
    found = [str(path.relative_to(ROOT)) for path in MODULES if any(locking_properties(tree_of(path)))]
    assert found == [], "use cached_property from h9s.syntax.caches"


def test_the_rule_for_properties_finds_what_it_forbids():
    source = "from functools import partial, cached_property\nfunctools.cached_property(f)\n"
    source += "from h9s.syntax.caches import cached_property\n"
    assert list(locking_properties(ast.parse(source))) == [1, 2]


#: Modules with these names read the texts of other releases, which no longer change.
READERS_OF_RELEASES = {"previous_release.py", "old_formats.py", "previous-release.js"}
#: The files and folders that may search something that looks like a message, and what it is.
OWN_SEARCHES = {
    "api/custom_resources/schema_validation.py": "checks a message that a user has written",
    "api/patch/standard.py": "an error of orjson",
    "api/rules/admission_policies.py": "checks a message that a user has written",
    "api/validation.py": "compares two whole errors, without the positions in lists",
    "apiserver/admission/policies/expressions.py": "checks a message that a user has written",
    "cli/editor.py": "shows each line of an error as a comment",
    "transfers/transfer.py": "a claim's condition, which released clients need without new fields",
    "gateway/connection.py": "an error of aiohttp",
    "gateway/own_api/submissions/stacks.py": "shows each line of a Compose error by the place before it",
    "gateway/web/static/components/basics.js": "shows what is in backticks as code",
    "gateway/web/static/core/format.js": "capitalizes a message unless it begins with a path",
    "gateway/web/static/git/fields.js": "shows the options of howbectl as the fields of a form",
    "gateway/web/static/terminal/exec.js": "an error of the container's runtime",
    "kubelet/docker/": "the errors of Docker and of registries",
    "machine/commands/doctor.py": "indents the lines of a next step",
    "restic/repository.py": "a JSON message of restic",
    "stacks/installation/check.py": "lists the lines of an error",
    "sync/server/child_process.py": "a JSON message between two processes",
    "sync/server/follower.py": "a JSON message between two processes",
}
#: What the fields and variables that hold a text for people are called.
_MESSAGE_NAMES = {"message", "cause", "next_step", "advice"}
_TEXT_SEARCHES = {"startswith", "endswith", "find", "rfind", "index", "count", "removeprefix", "removesuffix"}
_TEXT_SEARCHES |= {"partition", "rpartition", "split", "rsplit", "splitlines"}
_PATTERN_SEARCHES = {"match", "fullmatch", "search", "findall", "finditer", "sub"}


def is_message(node: ast.AST, variables: set[str]) -> bool:
    """Return whether the expression is a message or a part of one. `variables` are known to hold one."""
    match node:
        case ast.Name(id=name):
            return name == "message" or name in variables
        case ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
            return name in _MESSAGE_NAMES
        case ast.Call(func=ast.Attribute(attr="get"), args=[ast.Constant(value=name), *_]):
            return name in _MESSAGE_NAMES
        case ast.Call(func=ast.Name(id="str"), args=[ast.Name(id=name)]):
            return name.endswith("error")
        case ast.Call(func=ast.Attribute(value=text, attr="lower" | "casefold" | "strip")):
            return is_message(text, variables)
        case ast.Subscript(value=text, slice=ast.Slice()):
            return is_message(text, variables)
        case ast.IfExp(body=first, orelse=second):
            return is_message(first, variables) or is_message(second, variables)
    return False


def is_fixed_text(node: ast.AST) -> bool:
    """Return whether the expression is a text that is not empty, or a constant."""
    if isinstance(node, ast.Constant):
        return isinstance(node.value, str) and node.value != ""
    return isinstance(node, ast.Name | ast.Attribute) and ast.unparse(node).rpartition(".")[2].isupper()


def searches_message(node: ast.AST, variables: set[str]) -> bool:
    """Return whether this one expression looks into a message."""
    match node:
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[text]):
            return is_message(text, variables)
        case ast.Compare(left=text, ops=[ast.Eq() | ast.NotEq()], comparators=[wanted]):
            return is_message(text, variables) and is_fixed_text(wanted)
        case ast.Call(func=ast.Attribute(value=text, attr="replace"), args=[wanted, _]):
            return is_message(text, variables) and is_fixed_text(wanted)
        case ast.Call(func=ast.Attribute(value=text, attr=method)) if method in _TEXT_SEARCHES:
            return is_message(text, variables)
        case ast.Call(func=ast.Attribute(attr=method), args=arguments) if method in _PATTERN_SEARCHES:
            return any(is_message(each, variables) for each in arguments)
    return False


def message_searches(tree: ast.AST) -> set[int]:
    """Return the lines that search a message. Splitting one only to join it again is formatting."""
    nodes = list(ast.walk(tree))
    variables: set[str] = set()
    rejoined: set[ast.AST] = set()
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=value) if is_message(value, set()):
                variables.add(name)
            case ast.Call(func=ast.Attribute(attr="join"), args=[parts]):
                rejoined.add(parts)
    expressions = (node for node in nodes if isinstance(node, ast.expr) and node not in rejoined)
    return {node.lineno for node in expressions if searches_message(node, variables)}


_JS_MESSAGE = r"\b(?:message|cause|nextStep)"
_JS_SEARCH = re.compile(
    rf"{_JS_MESSAGE}\??\.(?:includes|startsWith|endsWith|indexOf|search|match|matchAll|split|replace\w*)\("
    rf"|\.(?:test|exec)\([\w.?]*{_JS_MESSAGE}\)"
    rf'|{_JS_MESSAGE} [!=]== "[^"]'
)


def test_no_code_searches_a_message_of_h9s():
    """A message is for people, and may be reworded. The rule knows a message only by its name."""
    searching = [path for path in MODULES if message_searches(tree_of(path))]
    searching += [path for path in (ROOT / "h9s").rglob("*.js") if _JS_SEARCH.search(path.read_text())]
    found = {
        str(path.relative_to(ROOT / "h9s")) for path in searching if path.name not in READERS_OF_RELEASES
    }
    forbidden = {name for name in found if not name.startswith(tuple(OWN_SEARCHES))}
    assert forbidden == set(), (
        "give the error a fault or a detail, or the status a field: see h9s.api.details"
    )
    unused = {allowed for allowed in OWN_SEARCHES if not any(name.startswith(allowed) for name in found)}
    assert unused == set(), "remove these from OWN_SEARCHES"


@pytest.mark.parametrize(
    "source",
    [
        '"not found" in error.message',
        "REPLACED not in last.message",
        'any(sign in error.message.lower() for sign in ("a", "b"))',
        '"quota" in str(error)',
        'error.message.startswith("unknown kind")',
        'waiting.message.removeprefix(BEGINNING).split(", ")',
        "names = condition.message.split()",
        "[line for line in condition.message.splitlines()]",
        'error.message.partition("; --skip-unknown")[0]',
        'error.message.replace("spec.expirationSeconds:", "--duration:")',
        're.search(r"revision (\\d+)", message)',
        "_OBJECT.match(event.message[:200])",
        "report.message == image_pins.NO_ROOM",
        'status["message"] != "it is full"',
        '"uid" in status.get("message", "")',
        'said = error.message; "budget" in said',
        '"budget" in (error.message if error else "")',
        '"howbectl logs" in verdict.next_step',
    ],
)
def test_the_rule_for_messages_finds_what_it_forbids(source: str):
    assert message_searches(ast.parse(source)) == {1}


@pytest.mark.parametrize(
    "source",
    [
        "error.fault == Fault.NO_ROOM",
        '"subject" in error.details',
        'f"cannot start: {error.message}"',
        '" ".join(waiting.message.split())',
        "current.message == wanted.message",
        'error.message != ""',
    ],
)
def test_the_rule_for_messages_allows_quoting_and_fields(source: str):
    assert message_searches(ast.parse(source)) == set()


def test_the_rule_for_messages_finds_what_it_forbids_in_javascript():
    forbidden = ['health.nextStep.includes("logs")', "/\\buid\\b/i.test(error.message)"]
    forbidden += ["cause.replace(FLAGS, CHOICES)", 'error.message === "it is full"']
    allowed = ["capitalized(error.message)", 'status.fault === "WouldReplace"']
    assert [line for line in forbidden + allowed if _JS_SEARCH.search(line)] == forbidden


#: Phrases that tests rule out in what other programs say, or that the tests' own data has.
FOREIGN_PHRASES = {"No such option", "--node-name h2", "in stock"}
_RULED_OUT = re.compile(r'assert "([^"\\]*[a-z] [a-z][^"\\]*)" not in ')


def texts_of(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def test_a_phrase_that_a_test_rules_out_can_still_appear():
    """After a message is reworded, `assert "old words" not in output` cannot fail. So the phrase must be in
    h9s, or in another line of the same test file."""
    texts = [text for path in MODULES for text in texts_of(tree_of(path))]
    texts += [path.read_text() for path in (ROOT / "h9s").rglob("*.js")]
    said, found = "\n".join([*texts, *FOREIGN_PHRASES]).lower(), []
    for path in (ROOT / "tests").rglob("*.py"):
        text = path.read_text()
        for phrase in _RULED_OUT.findall(text):
            is_own = text.count(phrase) > text.count(f'assert "{phrase}" not in ')
            if not is_own and phrase.strip().lower() not in said and path != Path(__file__):
                found.append(f"{path.relative_to(ROOT)}: {phrase}")
    assert found == []


#: Calls whose last argument is a time-out.
_WAITS = {"timeout", "time_limit", "wait_for", "settimeout", "wait", "join", "result"}
_TIME_OUT = re.compile(r"(\w*_)?timeout(_\w*)?", re.IGNORECASE)


def literal_time_outs(tree: ast.AST) -> Iterator[int]:
    """The lines with a number where a time-out belongs. Those of `pytest.mark.timeout` grow in conftest."""
    for node in ast.walk(tree):
        given: list[ast.expr | None] = []
        if isinstance(node, ast.Call):
            called = ast.unparse(node.func)
            name = called.rpartition(".")[2]
            given += node.args[-1:] if name in _WAITS and called != "pytest.mark.timeout" else []
            for each in node.keywords:
                if each.arg in ("timeout", "grace") or (each.arg == "seconds" and name.endswith("until")):
                    given.append(each.value)
        elif isinstance(node, ast.arguments):
            defaults = zip(reversed(node.args), reversed(node.defaults), strict=False)
            pairs = (*defaults, *zip(node.kwonlyargs, node.kw_defaults, strict=True))
            given += (default for parameter, default in pairs if _TIME_OUT.fullmatch(parameter.arg))
        elif isinstance(node, ast.Assign) and (target := ast.unparse(node.targets[0])).isupper():
            given += [node.value] if _TIME_OUT.fullmatch(target) else []
        for value in given:
            if isinstance(value, ast.Constant) and isinstance(value.value, int | float) and value.value:
                yield value.lineno


def test_time_outs_of_tests_grow_on_a_slow_machine():
    """Most unit tests and all simulations have a virtual clock, so they are left out."""
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in sorted((*(ROOT / "tests").rglob("*.py"), *(ROOT / "cluster/lab").rglob("*.py")))
        if not path.is_relative_to(ROOT / "tests/unit") and not path.is_relative_to(ROOT / "tests/sim")
        for line in literal_time_outs(ast.parse(path.read_text()))
    ]
    assert found == [], "use TIMEOUT_SECONDS, scaled() or expiring(): see tests/waiting.py"


def test_the_rule_for_time_outs_finds_what_it_forbids():
    forbidden = ["run(timeout=5)", "asyncio.timeout(2.5)", "until(x, seconds=3)", "def f(timeout=1): pass"]
    forbidden += ["_TIMEOUT_SECONDS = 9", "wait_for(x, 1)"]
    allowed = ["run(timeout=scaled(5))", "pytest.mark.timeout(900)", "wait(expiring(1))", "get(timeout=0)"]
    found = literal_time_outs(ast.parse("\n".join(forbidden + allowed)))
    assert sorted(found) == [1, 2, 3, 4, 5, 6]
