"""Checks of the page's JavaScript that need neither a cluster nor a browser."""

from __future__ import annotations

import json
import re
import subprocess

from h9s.gateway.web.files import STATIC
from tests.web import sources


def test_the_modules_are_formatted():
    """`scripts/format-web` mends a failure."""
    sources.prettier("--check")


def test_the_modules_have_no_type_errors():
    sources.check_types()


def test_each_export_is_used_by_another_module():
    modules = {path.relative_to(STATIC): path.read_text() for path in STATIC.rglob("*.js")}
    words = {path: set(re.findall(r"\w+", text)) for path, text in modules.items()}
    exports = [
        (path, name)
        for path, text in modules.items()
        for name in re.findall(r"^export (?:async )?(?:const|class|function\*?) (\w+)", text, re.MULTILINE)
    ]
    assert exports
    unused = [
        f"{path}: {name}"
        for path, name in exports
        if not any(name in words[other] for other in modules if other != path)
    ]
    assert not unused


def test_the_first_page_asks_for_all_its_modules_at_once():
    """Otherwise each level of imports costs a round trip."""
    needed = [STATIC / "main.js", STATIC / "pages/overview.js"]
    for module in needed:
        names = re.findall(r'^(?:import .*|\}) from "(.+)";$', module.read_text(), re.MULTILINE)
        needed += {(module.parent / name).resolve() for name in names}.difference(needed)
    preloaded = re.findall(r'rel="modulepreload" href="(.+)"', (STATIC / "index.html").read_text())
    assert preloaded == sorted(str(module.relative_to(STATIC)) for module in needed[1:])


def test_the_grave_steps_of_a_plan_that_has_only_sentences_get_their_types():
    steps = ["create pod/a", "replace secret/b", "replace the data of claim shop/db: 1MiB", "warning: mind"]
    program = (STATIC / "backups/previous-release.js").read_text()
    program += f"console.log(stepsOf({json.dumps({'steps': steps})}).map((step) => step.type).join());"
    printed = subprocess.check_output(["node", "--input-type=module"], input=program, text=True)
    assert printed.strip() == "Unknown,Replace,ReplaceData,Warning"


def test_a_restore_that_would_replace_something_is_recognized_from_both_releases():
    advice = "Choose whether to replace what exists (--replace), keep it (--keep-existing), or restore a copy"
    statuses = [
        {"fault": "WouldReplace", "cause": "it would replace pod/a", "message": "reworded"},
        {"message": f"it would replace pod/a. {advice} (--as NAMESPACE). Nothing was restored"},
        {"message": "there is no target 'a'. Nothing was restored"},
    ]
    program = (STATIC / "backups/previous-release.js").read_text()
    program += f"console.log(JSON.stringify({json.dumps(statuses)}.map((each) => wouldReplace(each))));"
    printed = subprocess.check_output(["node", "--input-type=module"], input=program, text=True)
    assert json.loads(printed) == ["it would replace pod/a", "it would replace pod/a", ""]


def test_a_route_leads_to_any_port_of_a_stacks_service():
    state = """
    const backend = { service: { name: "web", port: { number: 3000 } } };
    const ingress = { metadata: { namespace: "a" }, spec: { defaultBackend: backend } };
    const slice = { ports: [{ name: "any", port: 65535 }], endpoints: [{ addresses: ["10.0.0.1"] }] };
    const cluster = { all: () => [ingress], slicesOf: () => [slice] };
    const memoized = (kinds, compute) => compute;
    """
    check = """
    const metadata = { namespace: "a", name: "web", annotations: { "h9s.io/all-ports": "true" } };
    const service = { metadata, spec: { ports: slice.ports } };
    const reached = (each) => portsOf(each).flatMap((port) => endpointsOf(each, port).map((it) => it.port));
    console.log(`${reached(service)} ${reached({ ...service, metadata: { ...metadata, annotations: {} } })}`);
    """
    module = re.sub(r"^import .*", "", (STATIC / "cluster/traffic.js").read_text(), flags=re.MULTILINE)
    printed = subprocess.check_output(
        ["node", "--input-type=module"], input=state + module + check, text=True
    )
    assert printed.strip() == "65535,3000 65535"
