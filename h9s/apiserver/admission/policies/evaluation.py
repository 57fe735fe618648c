"""Has the expressions of a policy or webhook evaluated in a worker, and answers their access checks.

A worker is a separate process. `queue` names where a job comes from: the jobs of one queue run one after the
other, and the queues take turns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple, TypeVarTuple

from h9s._pb.webhooks_pb2 import MatchCondition
from h9s.apiserver.admission.policies import jobs
from h9s.apiserver.admission.policies.exchange import AccessCheck, Failure, Inputs, Outcome
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import SERVICE_ACCOUNT_PREFIX, service_account_groups
from h9s.pki import ROLE_USER, Identity
from h9s.programs.worker_processes import WorkerLimitError, Workers

Arguments = TypeVarTuple("Arguments")

#: The processor time that one job may take.
SECONDS = 5.0


class Review(NamedTuple):
    """What expressions see. The bytes are JSON."""

    #: The request of an AdmissionReview.
    request: bytes
    caller: Identity
    namespace: bytes = b"null"
    params: bytes = b"null"


class ConditionError(Exception):
    """The match conditions cannot be decided: none is false, and one has no value."""


class Evaluator:
    """Runs the jobs that evaluate expressions in workers. Methods raise OverloadedError and UnavailableError
    if there is no worker for a job."""

    def __init__(self, *, workers: Workers, authorizer: Authorizer) -> None:
        self._workers = workers
        self._authorizer = authorizer

    async def conditions_match(
        self, conditions: Iterable[MatchCondition], review: Review, *, queue: str
    ) -> bool:
        """Return whether all conditions of a webhook are true. Raises ConditionError."""
        expressions = tuple(condition.expression for condition in conditions)
        if not expressions:
            return True
        outcome = await self.run(jobs.match, review, expressions, queue=queue)
        if outcome.failures:
            raise ConditionError(outcome.failures[0].message)
        return outcome.matches

    async def run(
        self, job: Callable[[Inputs, *Arguments], Outcome], review: Review, *arguments: *Arguments, queue: str
    ) -> Outcome:
        """Run the job in a worker, and return its outcome.

        Expressions can ask whether somebody has a permission, but a worker does not know the roles. So it
        returns such access checks unanswered, this method answers them, and the job runs again. Each check
        uses up some of CEL's cost budget, which limits the number of rounds.
        """
        answers: dict[AccessCheck, bool] = {}
        while True:
            inputs = Inputs(review.request, review.namespace, review.params, answers)
            try:
                outcome = await self._workers.run(job, inputs, *arguments, seconds=SECONDS, queue=queue)
            except WorkerLimitError as error:
                return Outcome(matches=False, failures=(Failure(f"the evaluation was {error.message}"),))
            if not outcome.unanswered:
                return outcome
            for check in outcome.unanswered:
                answers[check] = self._authorizer.allows(_subject(check, review.caller), _attributes(check))


def _subject(check: AccessCheck, caller: Identity) -> Identity:
    if check.service_account is None:
        return caller
    namespace, name = check.service_account
    groups = service_account_groups(namespace)
    return Identity(f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}", ROLE_USER, groups=groups)


def _attributes(check: AccessCheck) -> Attributes:
    return Attributes(**{field: getattr(check, field) for field in Attributes._fields})
