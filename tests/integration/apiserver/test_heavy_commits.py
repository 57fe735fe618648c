"""A heavy commit is built in a thread. With every kind of admission, neither it nor the event loop waits
for the other. Each wait here has a limit, so a deadlock fails a test instead of stopping it."""

import asyncio
import threading
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import pytest

from cluster.slowness import scaled
from h9s._pb import config_pb2, core_pb2
from h9s.api.manifests.codec import load_manifests
from h9s.api.objects import from_object
from h9s.apiserver.admission.custom_resources import CustomResources
from h9s.apiserver.auth.role_index import RoleIndex
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.apiserver.commit.weights import HEAVY
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.client import Client
from h9s.client.operations import create
from h9s.errors import H9sError
from h9s.store.sorted_keys import SortedKeys
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.users import allow
from tests.integration.apiserver.webhook_server import (
    deny,
    mutating,
    patch,
    put,
    serving_webhooks,
    validating,
)
from tests.unit.apiserver.commit.extended import WatchedWorkers, definition, version, widget

WEIGHT = {f"k{number}": "v" for number in range(HEAVY)}
RULES = """
{apiVersion: v1, kind: Namespace, metadata: {name: team, labels: {h9s.io/confined: "true"}}}
---
apiVersion: v1
kind: Namespace
metadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: full}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: none, namespace: full}, spec: {hard: {pods: "0"}}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: small, namespace: default}
spec: {limits: [{type: Container, default: {cpu: 300m}}]}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot, namespace: default}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-maps}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]
  validations: [{expression: "!has(object.data)", message: no data here}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-maps}
spec: {policyName: no-maps, validationActions: [Deny]}
"""
BACKEND = "{paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}"


def manifest(api_version: str, kind: str, namespace: str, rest: str) -> Any:
    head = f"apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: a, namespace: '{namespace}'}}\n"
    return load_manifests(head + rest)[0]


def ingress(namespace: str) -> Any:
    rules = f"spec: {{rules: [{{host: shop.example.com, http: {BACKEND}}}]}}"
    return manifest("networking.k8s.io/v1", "Ingress", namespace, rules)


def role(verb: str) -> Any:
    rules = f"rules: [{{apiGroups: [''], resources: [pods], verbs: [{verb}]}}]"
    return manifest("rbac.authorization.k8s.io/v1", "Role", "default", rules)


def token_secret() -> Any:
    account = {"kubernetes.io/service-account.name": "robot"}
    metadata = meta("a", "default", annotations=account)
    return config_pb2.Secret(metadata=metadata, type="kubernetes.io/service-account-token")


def other_definition() -> Any:
    made = definition(version(), plural="gadgets")
    made.spec.names.kind = "Gadget"
    return made


class Case(NamedTuple):
    """`shown`: a part of the error or of the admitted object, whether that is heavy or light."""

    make: Callable[[], Any]
    shown: str


CASES = {
    "definition": Case(other_definition, "Established"),
    "custom object": Case(lambda: widget(spec={"size": 11}), "spec.size"),
    "mutating webhook": Case(lease, "by-webhook"),
    "validating webhook": Case(lambda: core_pb2.Namespace(metadata=meta("new")), "no more namespaces"),
    "policy": Case(lambda: manifest("v1", "ConfigMap", "default", "data: {a: b}"), "no data here"),
    "quota": Case(lambda: pod(namespace="full"), "would be exceeded"),
    "limit range": Case(pod, "300m"),
    "pod security": Case(lambda: pod(namespace="strict"), "violates PodSecurity"),
    "confined host": Case(lambda: ingress("team"), "belongs to another namespace"),
    "confined port": Case(
        lambda: manifest("v1", "Service", "team", "spec: {type: LoadBalancer, ports: [{port: 8080}]}"),
        "LoadBalancer",
    ),
    "role": Case(lambda: role("create"), "pods"),
    "escalation": Case(lambda: role("delete"), "not currently held"),
    "token": Case(token_secret, "service-account-token"),
    "node": Case(node, "n1"),
    "no permission": Case(lambda: manifest("v1", "ServiceAccount", "default", ""), "cannot create"),
}


@asynccontextmanager
async def restricted_user(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Client]:
    """The client of a user, in a cluster with all that CASES needs."""
    monkeypatch.setattr("h9s.apiserver.server.WorkerProcesses", lambda **_: WatchedWorkers())
    async with serving_webhooks() as hooks, serving() as api, api.client() as admin:
        for obj in (*load_manifests(RULES), definition(), ingress("default")):
            await admin.create(obj)
        hooks.handlers["m"] = lambda _: patch(put("/spec/holderIdentity", "by-webhook"))
        hooks.handlers["v"] = lambda _: deny(message="no more namespaces")
        await admin.create(mutating(hooks.webhook("m", "leases")))
        await admin.create(validating(hooks.webhook("v", "namespaces")))
        resources = "customresourcedefinitions widgets leases namespaces configmaps pods ingresses services"
        await allow(admin, "ann", "create get", f"{resources} roles secrets nodes")
        async with await api.user(admin, "ann") as ann:
            yield ann


async def outcome(client: Client, case: Case, *, is_heavy: bool) -> str:
    """The admitted object or the error of a dry run, which leaves the cluster as it is."""
    obj = case.make()
    if is_heavy:
        obj.metadata.annotations.update(WEIGHT)
    try:
        answer = await client.commit([create(obj)], dry_run=True)
    except H9sError as error:
        return str(error)
    admitted = from_object(answer.objects[0])
    admitted.metadata.ClearField("annotations")
    return str(admitted)


async def test_a_heavy_commit_is_built_while_the_event_loop_stands_still(monkeypatch):
    to_thread, ended = asyncio.to_thread, list[bool]()

    async def with_the_loop_stopped(work, *arguments):
        if "commit" not in getattr(work, "func", work).__module__:
            return await to_thread(work, *arguments)
        building = thread.submit(work)
        if all(ended):
            ended.append(not wait([building], timeout=scaled(10)).not_done)
        return await asyncio.wrap_future(building)

    monkeypatch.setattr(asyncio, "to_thread", with_the_loop_stopped)
    with ThreadPoolExecutor(1) as thread:
        async with restricted_user(monkeypatch) as ann:
            for name, case in CASES.items():
                ended.clear()
                shown = await outcome(ann, case, is_heavy=True)
                assert set(ended) == {True}, f"{name}: the thread has waited for the event loop"
                assert case.shown in shown, name


async def test_light_commits_are_answered_wherever_a_heavy_one_of_their_kind_has_stopped(monkeypatch):
    loop, answers = asyncio.get_running_loop(), list[str]()

    def stop_in(owner, method):
        original = getattr(owner, method)

        def stopped(*arguments, **options):
            if threading.current_thread() is not threading.main_thread() and "no answer" not in answers:
                light = asyncio.run_coroutine_threadsafe(outcome(ann, case, is_heavy=False), loop)
                is_answered = not wait([light], timeout=scaled(10)).not_done
                answers.append(light.result() if is_answered else "no answer")
            return original(*arguments, **options)

        monkeypatch.setattr(owner, method, stopped)

    async with restricted_user(monkeypatch) as ann:
        stop_in(CustomResources, "__init__")
        for method in ("__init__", "read", "peek", "scan_unguarded"):
            stop_in(ReadWriteSet, method)
        for name, case in CASES.items():
            answers.clear()
            answers.append(await outcome(ann, case, is_heavy=True))
            assert len(answers) > 1, name
            assert [each for each in answers if case.shown not in each] == [], name


async def test_the_thread_of_a_heavy_commit_shares_no_cache_with_the_event_loop(monkeypatch):
    users = defaultdict[object, set[threading.Thread]](set)

    def watch(owner, method):
        original = getattr(owner, method)

        def watched(cache, *arguments):
            users[cache].add(threading.current_thread())
            return original(cache, *arguments)

        monkeypatch.setattr(owner, method, watched)

    watch(RoleIndex, "grants")
    watch(DecodedObjects, "at")
    watch(SortedKeys, "of")
    watch(Tokens, "_current_keys")
    async with restricted_user(monkeypatch) as ann:
        both = (outcome(ann, case, is_heavy=each) for case in CASES.values() for each in (True, False))
        await asyncio.gather(*both)
        secret = token_secret()
        secret.metadata.annotations.update(WEIGHT)
        assert (await ann.create(secret)).data["token"]
        secret = token_secret()
        secret.metadata.name = "light"
        assert (await ann.create(secret)).data["token"]
    assert [cache for cache, threads in users.items() if len(threads) > 1] == []
