"""What `why`, the web page and the notifier say of an update that was refused."""

from h9s._pb.updates_pb2 import StackUpdate
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.rules import surveyed
from h9s.diagnosis.stacks import STACK, of_stack
from h9s.diagnosis.verdict import Log, Subject
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.unit.diagnosis.objects import snapshot_of


def refused(step="Rehearsal", sync=""):
    update = StackUpdate(metadata=meta("shop", "shop"))
    spec = update.spec
    spec.action, spec.author, spec.git.sync, spec.git.commit = "Deploy", "alice", sync, "3f9c2d1a7b" * 4
    spec.refusal.step, spec.refusal.service, spec.refusal.cause = step, "db", "it exited with code 1"
    spec.refusal.log = "rehearsal-00abcd-db-1/db"
    return update


def test_the_stack_gets_a_warning_with_the_author_the_service_and_the_log():
    verdict = of_stack(Subject(STACK, "shop", "shop"), snapshot_of([refused("Images")]))
    assert (verdict.level, verdict.log) == ("warning", Log("rehearsal-00abcd-db-1", "db"))
    assert verdict.cause == (
        "the deploy by alice was refused, and the stack runs on as it was: service db: it exited with code 1"
    )
    verdict = of_stack(Subject(STACK, "shop", "shop"), snapshot_of([refused(sync="home")]))
    assert verdict.cause.startswith("commit 3f9c2d1a7b of sync home was refused")


def test_only_a_failed_rehearsal_that_no_sync_reports_is_notified():
    problem = problem_of(refused(), snapshot_of([]))
    assert problem is not None
    assert problem.is_final
    assert problem_of(refused("Images"), snapshot_of([])) is None
    assert problem_of(refused(sync="home"), snapshot_of([])) is None


def test_a_rehearsals_pods_are_judged_only_if_its_namespace_is_named():
    space = "shop--rehearsal-00abcd"
    snapshot = snapshot_of([pod("db", space)])
    assert (len(surveyed("", snapshot)), len(surveyed(space, snapshot))) == (0, 1)
