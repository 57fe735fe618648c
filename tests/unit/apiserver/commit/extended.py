"""A committer with custom kinds, whose webhooks are functions of the test."""

import random
from collections.abc import Callable
from typing import Any, TypeVar, TypeVarTuple, cast

import orjson

from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.kinds import custom_kind
from h9s.api.kubernetes.documents import from_document
from h9s.api.manifests.codec import from_dict
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.definitions import Definitions
from h9s.programs.worker_processes import Workers
from tests.unit.apiserver.support import Cluster

R = TypeVar("R")
Arguments = TypeVarTuple("Arguments")


class InlineWorkers:
    """Calls the function at once and without limits: for virtual time, where no process can be waited for."""

    async def run(
        self, function: Callable[[*Arguments], R], *arguments: *Arguments, seconds: float, queue: str = ""
    ) -> R:
        del seconds, queue
        return function(*arguments)


class Webhooks:
    """In place of DynamicAdmission and Converter. `mutating` and `validating` get each request of `kind`."""

    def __init__(self) -> None:
        self.kind = ""
        self.mutating: Any = None
        self.validating: Any = None
        self.converting: Any = None

    def is_configured(self):
        return bool(self.kind)

    def matches(self, kind, *_):
        is_meant = kind.kind == self.kind
        return is_meant and self.mutating is not None, is_meant and self.validating is not None

    async def mutate(self, request):
        await self.mutating(request)
        return request.object, []

    async def validate(self, request):
        return await self.validating(request) or []

    async def convert(self, _definition, objects, api_version):
        return [self.converting(each, api_version) for each in objects]


class WatchedWorkers:
    """Runs jobs at once, and notes which JSON is parsed by them and which outside."""

    def __init__(self) -> None:
        self.is_working = False
        self.arguments: list[Any] = []
        #: The lengths of what was parsed since `watch_parsing`.
        self.parsed: list[int] = []
        self.parsed_in_loop: list[int] = []

    async def begin_job(self) -> None:
        pass

    async def close(self):
        pass

    def watch_parsing(self, monkeypatch):
        loads = orjson.loads

        def watched(text):
            (self.parsed if self.is_working else self.parsed_in_loop).append(len(text))
            return loads(text)

        monkeypatch.setattr(orjson, "loads", watched)

    async def run(
        self, function: Callable[[*Arguments], R], *arguments: *Arguments, seconds: float, queue: str = ""
    ) -> R:
        await self.begin_job()
        self.is_working = True
        self.arguments += arguments
        try:
            return await InlineWorkers().run(function, *arguments, seconds=seconds, queue=queue)
        finally:
            self.is_working = False


async def extended_cluster(workers: Workers | None = None) -> tuple[Cluster, Webhooks]:
    cluster, webhooks = await Cluster.with_default_namespace(), Webhooks()
    fake = cast("Any", webhooks)
    extensions = Extensions(Definitions(cluster.store), workers or InlineWorkers(), fake, fake)
    cluster.committer = Committer(
        cluster.store, clock=cluster.clock, rng=random.Random(1), extensions=extensions
    )
    return cluster, webhooks


def version(name="v1", *, storage=True, **properties):
    spec = {"size": {"type": "integer", "maximum": 10, "default": 1}, **properties}
    parts = {
        "spec": {"type": "object", "properties": spec},
        "status": {"type": "object", "properties": {"ready": {"type": "boolean"}}},
    }
    schema = {"openAPIV3Schema": {"type": "object", "properties": parts}}
    return {
        "name": name,
        "served": True,
        "storage": storage,
        "schema": schema,
        "subresources": {"status": {}},
    }


def definition(*versions, plural="widgets", **spec) -> Any:
    names = {"plural": plural, "kind": "Widget"}
    return from_dict(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.example.com"},
            "spec": {
                "group": "example.com",
                "scope": "Namespaced",
                "names": names,
                "versions": list(versions or [version()]),
                **spec,
            },
        }
    )


def widget(name="a", api_version="example.com/v1", **content) -> Any:
    document = {
        "apiVersion": api_version,
        "kind": "Widget",
        "metadata": {"name": name, "namespace": "default"},
    }
    kind = custom_kind("example.com", api_version.partition("/")[2], "Widget", "widgets", True)
    return from_document({**document, **content}, kind).message


def spec_of(obj):
    return content_of(obj)["spec"]
