"""Any message can be reworded: diagnoses quote messages, and never read them."""

import ast
import copy
import re
from pathlib import Path

import pytest

from h9s import diagnosis
from h9s.api.stacks.stack_labels import ROLLBACK, ROLLBACK_LOG, ROLLED_BACK
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.rules import diagnose
from tests.builders.workloads import deployment
from tests.unit.diagnosis.cases import CASES
from tests.unit.diagnosis.objects import reword, snapshot_of

MISLEADING = "volume: secret 'x' not found, denied: missing request, it depends on a webhook. Start nothing"
PROSE = {"message", "cause", "label", "next_step", "summary", "detail", "text", "advice"}


def answers(objects, originals):
    """The verdict and the alert on the first object, with the original of each message that they quote."""

    def restored(text):
        for new, old in originals.items():
            text = text.replace(new, old)
        return text

    snapshot = snapshot_of(objects)
    verdict, problem = diagnose(objects[0], snapshot), problem_of(objects[0], snapshot)
    alert = problem and (restored(problem.cause), problem.next_step, problem.is_final)
    return verdict.level, verdict.label, restored(verdict.cause), verdict.next_step, verdict.chain, alert


@pytest.mark.parametrize("wording", ["Etwas ging schief", MISLEADING])
def test_reworded_messages_give_the_same_causes_advice_and_alerts(wording):
    for objects, _ in CASES:
        reworded, originals = copy.deepcopy(objects), dict[str, str]()
        for each in reworded:
            reword(each, wording, originals)
        assert answers(reworded, originals) == answers(objects, {})


def test_a_verdict_says_whether_its_next_step_is_to_read_a_log():
    rolled_back = deployment()
    rolled_back.metadata.annotations.update({ROLLBACK: f"{ROLLED_BACK}it crashed", ROLLBACK_LOG: "web-1/app"})
    verdicts = [diagnose(objects[0], snapshot_of(objects)) for objects, _ in CASES]
    verdicts.append(diagnose(rolled_back, snapshot_of([rolled_back])))
    assert verdicts[-1].suggests_log
    for verdict in verdicts:
        assert verdict.suggests_log == ("`howbectl logs " in verdict.next_step), verdict


def reads_prose(node):
    def is_prose(part):
        return getattr(part, "attr", None) in PROSE or getattr(part, "id", None) in PROSE

    match node:
        case ast.Import(names):
            return any(each.name == "re" for each in names)
        case ast.Compare(left, [ast.Eq() | ast.NotEq() | ast.In() | ast.NotIn()], [right]):
            return is_prose(left) or is_prose(right)
        case ast.Call(ast.Attribute(value, method), [_, *_]):
            return is_prose(value) and re.search("with$|partition|split|^remove|find|replace", method)
    return False


def test_no_rule_searches_or_compares_text_that_is_meant_for_people():
    found = [
        f"{path.name}: {ast.unparse(node)}"
        for path in Path(diagnosis.__file__).parent.glob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if reads_prose(node)
    ]
    assert found == []
