"""The manifests of Kubernetes' documentation on real containers, unmodified but for the names of images.

All of them are applied at once; then each is waited for. So they share the machine as they would with
a user, and the whole takes as long as the slowest.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
import pytest_asyncio

from cluster.images.published import TEST_IMAGES, with_own_names
from cluster.slowness import scaled
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Namespace
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api import conditions
from h9s.api.kinds import Kind, kind_of
from h9s.api.manifests.codec import load_manifests, to_dict
from h9s.apiserver.commit.object_metadata import SYSTEM_NAMESPACES
from h9s.client.client import Client
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import ensure_images
from tests.e2e.manifests.outcomes import missing
from tests.e2e.manifests.published import CASES, FOLDER, JOB_WITH_SUCCESS_POLICY, Case
from tests.e2e.support import Done, ForkedHowbectl, Howbectl, client_of, until

pytestmark = [
    pytest.mark.docker,
    pytest.mark.asyncio(loop_scope="module"),
    # The first test also waits for everything to be applied.
    pytest.mark.timeout(600),
]

#: Three pods one after the other, each ready for ten seconds first, on a busy machine.
TIMEOUT = scaled(240)
_AT_A_TIME = 4


@dataclass(frozen=True)
class Applied:
    """A cluster to which everything was applied, and what was said to each case."""

    howbectl: Howbectl
    client: Client
    #: By slug.
    answers: dict[str, Done]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def applied(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Applied]:
    if not FOLDER.is_dir():
        pytest.skip(f"the published manifests are not at {FOLDER}")
    await asyncio.to_thread(ensure_images, TEST_IMAGES)
    state_dir = tmp_path_factory.mktemp("published") / "state"
    async with temporary_cluster(state_dir, workers=2, runtime="docker") as running:
        howbectl = ForkedHowbectl(running.cluster)
        await howbectl.ok("label", "node", "n1", "disktype=ssd", "topology.kubernetes.io/zone=z1")
        turns = asyncio.Semaphore(_AT_A_TIME)

        together = [case for case in CASES if not case.alone]
        slugs = [case.slug for case in together]
        async with client_of(running.cluster) as client:

            async def apply_in_turn(case: Case) -> Done:
                async with turns:
                    return await apply(howbectl, client, case)

            answers = await asyncio.gather(*(apply_in_turn(case) for case in together))
            yield Applied(howbectl, client, dict(zip(slugs, answers, strict=True)))


async def apply(howbectl: Howbectl, client: Client, case: Case) -> Done:
    """Apply a case's files and what they need, in a namespace of their own or in the one they name."""
    namespace = case.namespace or case.slug
    if case.namespace not in SYSTEM_NAMESPACES:
        await client.create(Namespace(metadata=ObjectMeta(name=namespace)))
    if case.needs:
        await howbectl.ok("apply", "-n", namespace, "-f", "-", stdin=with_own_names(case.needs))
    manifests = "\n---\n".join(with_own_names((FOLDER / file).read_text()) for file in case.files)
    return await howbectl.run("apply", "-n", namespace, "-f", "-", stdin=manifests)


async def await_outcome(client: Client, case: Case) -> None:
    """Wait until every object of the case has come to what it is for."""
    namespace = case.namespace or case.slug
    documents = [one for file in case.files for one in load_manifests((FOLDER / file).read_text())]
    for document in documents:
        name, kind = document.metadata.name, kind_of(document)

        async def look(kind: Kind = kind, name: str = name) -> str:
            obj = to_dict(await client.get(kind.message, name, namespace if kind.namespaced else ""))
            jobs = (await client.list(Job, namespace)).items if kind.kind == "CronJob" else []
            return missing(obj, case.outcomes.get(name), [to_dict(job) for job in jobs])

        await until(look, f"{kind.kind} {name} of {case.slug}", timeout=TIMEOUT, interval=0.5)


async def await_line(howbectl: Howbectl, case: Case, asked: str, line: str) -> None:
    """Wait until `logs` shows the line."""

    async def look() -> str:
        said = await howbectl.run("logs", "-n", case.namespace or case.slug, *asked.split())
        return "" if line in said.out.splitlines() else f"{said.out}{said.err}"

    await until(look, f"{line!r} in the log of {asked} of {case.slug}", timeout=TIMEOUT, interval=0.5)


@pytest.mark.parametrize("case", [case for case in CASES if not case.alone], ids=lambda case: case.slug)
async def test_a_published_manifest_comes_to_what_it_is_for(applied: Applied, case: Case):
    answer = applied.answers[case.slug]
    if case.refused:
        assert answer.code == 1
        assert case.refused in answer.err
        return
    assert answer.code == 0, answer.err
    assert case.warned in answer.err
    await await_outcome(applied.client, case)
    for asked, line in case.logs.items():
        await await_line(applied.howbectl, case, asked, line)


async def test_a_success_policy_decides_where_enough_pods_may_fail(applied: Applied):
    manifest = with_own_names((FOLDER / JOB_WITH_SUCCESS_POLICY).read_text())
    patient = manifest.replace("\nspec:\n", "\nspec:\n  backoffLimit: 100\n", 1)
    await applied.client.create(Namespace(metadata=ObjectMeta(name="patient")))
    await applied.howbectl.ok("apply", "-n", "patient", "-f", "-", stdin=patient)

    async def look() -> str:
        status = (await applied.client.get(Job, "job-success", "patient")).status
        complete = conditions.get(status.conditions, "Complete")
        return "" if complete is not None and complete.reason == "SuccessPolicy" else f"{status}"

    await until(look, "the Job to end by its success policy", timeout=TIMEOUT)


@pytest.mark.parametrize("case", [case for case in CASES if case.alone], ids=lambda case: case.slug)
async def test_a_published_manifest_that_takes_a_processor_comes_to_what_it_is_for(
    applied: Applied, case: Case
):
    answer = await apply(applied.howbectl, applied.client, case)
    assert answer.code == 0, answer.err
    try:
        await await_outcome(applied.client, case)
    finally:
        await applied.howbectl.ok("delete", "namespace", case.namespace or case.slug)
