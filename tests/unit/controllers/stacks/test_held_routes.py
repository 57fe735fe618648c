"""A route is held if a new deploy would protect it, and it lacks that protection."""

from __future__ import annotations

import copy
import json
from pathlib import Path

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Namespace
from h9s._pb.docker_view_pb2 import (
    EntryPointGuard,
    FindProxiesResponse,
    StackOptions,
    StackProxy,
    StackRecord,
)
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.ingress_secrets import CLOSED_BECAUSE, NGINX_PREFIX
from h9s.api.ingress.routing.annotations import annotations_of
from h9s.api.objects import from_any, key_of
from h9s.api.stacks import docker_view
from h9s.api.stacks.entry_points import ENTRY_POINTS
from h9s.api.stacks.held_routes import HELD_FOR, TRUSTED_PROTECTIONS, held, released
from h9s.compose import Deployed, convert
from h9s.controllers.stacks.held_routes import HeldRouteController
from h9s.stacks.synced_objects import digest_of
from tests.builders.stacks import traefik_stack
from tests.unit.compose.projects import read
from tests.unit.controllers.watches import see, seen_cluster, woken

OFFICE = "192.0.2.0/24"
DENIED = f"{NGINX_PREFIX}denylist-source-range"
LONG_NAME = "a-router-whose-name-is-rather-long"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def proxy(ranges=OFFICE, *, entry_point="web", is_default=True, stack="edge"):
    guard = EntryPointGuard(entry_point=entry_point, is_default=is_default, source_ranges=ranges)
    return StackProxy(stack=stack, guards=[guard])


def record(stated, trusted=None):
    """The record of a proxy's stack. Without `trusted`, an administrator has deployed it."""
    metadata = ObjectMeta(
        name=docker_view.record_name(stated.stack),
        namespace=stated.stack,
        labels={"h9s.io/stack": stated.stack},
        annotations={TRUSTED_PROTECTIONS: docker_view.to_text(trusted or stated)},
    )
    content = StackRecord(namespace=stated.stack, proxy=stated)
    return ConfigMap(metadata=metadata, data={docker_view.RECORD_KEY: docker_view.to_text(content)})


def router(name="wiki", *, under_deploy=False, **options):
    """The services of a file with one router."""
    options = {"rule": "Host(`wiki.test`)"} | options
    labels = {f"traefik.http.routers.{name}.{key}": value for key, value in options.items()}
    labels["traefik.http.middlewares.desk.ipallowlist.sourcerange"] = "192.0.2.7"
    labels["traefik.http.middlewares.api.stripprefix.prefixes"] = "/api"
    place = {"deploy": {"labels": labels}} if under_deploy else {"labels": labels}
    return {"web": {"image": "web", "expose": [80], **place}}


def deployed(services, *proxies, is_noted=True, waived=None):
    """The objects of the stack `wiki` after a deploy. Those of 0.4.0 are not `is_noted`."""
    surroundings = FindProxiesResponse(proxies=proxies, options=StackOptions(harmless_middlewares=waived))
    project = read(json.dumps({"services": services}))
    conversion = convert(
        project, stack="wiki", namespace="wiki", deployed=Deployed(surroundings=surroundings)
    )
    for each in conversion.objects:
        each.metadata.managed_fields.add(manager="howbectl", operation="Apply")
        if is_noted and isinstance(each, Ingress):
            each.metadata.annotations[ENTRY_POINTS] = conversion.entry_points[each.metadata.name]
    return conversion.objects


def of_class(cls, objects):
    return [each for each in objects if isinstance(each, cls)]


def controller_of(*objects):
    cluster = seen_cluster()
    controller = HeldRouteController(cluster)
    see(cluster, *of_class(Ingress | Deployment | ConfigMap | Namespace, objects))
    return cluster, controller


async def held_for(*objects):
    """The values of `HELD_FOR` on all Ingresses once the controller has decided. "" is an open Ingress."""
    cluster, controller = controller_of(*objects)
    for ingress in of_class(Ingress, objects):
        decision = await controller.decide(key_of(ingress))
        see(cluster, *(from_any(each.object) for each in decision.operations))
        assert not (await controller.decide(key_of(ingress))).operations
    return {each.metadata.annotations.get(HELD_FOR, "") for each in cluster.cache.of(Ingress).items()}


@pytest.mark.parametrize("is_noted", [True, False], ids=["this release", "the previous release"])
@pytest.mark.parametrize(
    ("services", "gained", "is_held"),
    [
        (router(), proxy(), True),
        (router(), proxy(""), True),
        (router(), proxy(is_default=False), False),
        (router(), proxy("0.0.0.0/0,::/0"), False),
        (router("web"), proxy(), True),
        (router("My_Wiki", entryPoints="Web, websecure"), proxy(is_default=False), True),
        (router(entrypoints="websecure"), proxy(), False),
        (router(entrypoints="websecure", under_deploy=True), proxy(), False),
        (router(entrypoints="web", under_deploy=True), proxy(), True),
        (router(middlewares="api"), proxy(), True),
        (router(middlewares="desk"), proxy(), False),
        (router(middlewares="desk"), proxy("198.51.100.0/24"), True),
        (router(middlewares="unknown@file"), proxy(), False),
        (router() | traefik_stack("office"), proxy(""), False),
    ],
)
async def test_a_route_is_held_until_a_deploy_protects_it(services, gained, is_held, is_noted):
    before = deployed(services, is_noted=is_noted)
    after = deployed(services, gained, is_noted=is_noted)
    assert await held_for(*before, record(gained)) == {"web@edge" if is_held else ""}
    assert await held_for(*after, record(gained)) == {""}
    if is_held:
        assert all(annotations_of(each).backend.protects for each in of_class(Ingress, after))


@pytest.mark.parametrize(
    ("now", "is_held"),
    [
        ("192.0.2.0/25", True),
        ("192.0.2.0/25,2001:db8::/32", True),
        ("", True),
        ("the office", True),
        ("192.0.0.0/16", False),
        ("192.0.2.128/25,192.0.2.0/25", False),
    ],
)
async def test_a_changed_allow_list_holds_only_routes_that_let_others_in(now, is_held):
    assert await held_for(*deployed(router(), proxy()), record(proxy(now))) == {"web@edge" if is_held else ""}


async def test_each_proxy_counts_unless_the_stack_waives_it():
    records = record(proxy()), record(proxy("", stack="door"))
    assert await held_for(*deployed(router()), *records) == {"web@door,web@edge"}
    assert await held_for(*deployed(router(), waived="web@door"), *records) == {"web@edge"}
    assert await held_for(*deployed(router(), proxy(), waived="web@door"), *records) == {""}


async def test_only_the_note_of_a_deploy_tells_what_labels_cannot():
    assert await held_for(*deployed(router() | traefik_stack()), record(proxy())) == {""}
    with_host = {"web": {"image": "web", "x-h9s-host": "wiki.test:80"}}
    assert await held_for(*deployed(with_host), record(proxy())) == {"web@edge"}
    assert await held_for(*deployed(with_host, proxy()), record(proxy())) == {""}
    long = router(LONG_NAME, entrypoints="web")
    assert await held_for(*deployed(long), record(proxy())) == {"web@edge"}
    assert await held_for(*deployed(long, is_noted=False), record(proxy())) == {""}


async def test_a_note_that_the_previous_release_has_outdated_holds_nothing():
    (ingress,) = of_class(Ingress, deployed(router(entrypoints="web")))
    workloads = of_class(Deployment, deployed(router(entrypoints="websecure")))
    assert await held_for(held(ingress, ["web@edge"]), *workloads, record(proxy())) == {""}


async def test_an_ingress_that_no_deploy_has_made_is_left_alone():
    unlabelled, copied = deployed(router()), deployed(router())
    of_class(Ingress, unlabelled)[0].metadata.ClearField("labels")
    of_class(Ingress, copied)[0].metadata.ClearField("managed_fields")
    by_hand = deployed(router(), is_noted=False)
    of_class(Ingress, by_hand)[0].metadata.name = "by-hand"
    for objects in (unlabelled, copied, by_hand):
        assert await held_for(*objects, record(proxy())) == {""}


async def test_a_protection_counts_only_as_far_as_it_is_trusted_and_deploys_see_it():
    from_before_the_upgrade, copied, no_record = record(proxy()), record(proxy()), record(proxy())
    from_before_the_upgrade.metadata.ClearField("annotations")
    copied.metadata.namespace = "copy"
    no_record.metadata.name = "settings"
    confined = Namespace(metadata=ObjectMeta(name="edge", labels={"h9s.io/confined": "true"}))
    for others in (
        [from_before_the_upgrade],
        [copied],
        [no_record],
        [record(proxy()), confined],
        [record(proxy(), trusted=proxy(entry_point="admin"))],
        [record(proxy(), trusted=proxy(is_default=False))],
        [record(proxy(), trusted=proxy(stack="door"))],
    ):
        assert await held_for(*deployed(router()), *others) == {""}


@pytest.mark.parametrize("denied", [None, "10.0.0.0/8", "0.0.0.0/0,::/0"])
def test_a_release_restores_the_ingress_and_a_sync_sees_no_change(denied):
    (ingress,) = of_class(Ingress, deployed(router()))
    if denied:
        ingress.metadata.annotations[DENIED] = denied
    closed = held(held(ingress, ["web@door"]), ["web@edge"])
    assert {"0.0.0.0/0", "::/0"} <= set(annotations_of(closed).backend.denied)
    assert released(closed) == ingress
    assert digest_of(closed) == digest_of(ingress)


def test_a_release_does_not_open_what_the_previous_release_has_closed_meanwhile():
    (ingress,) = of_class(Ingress, deployed(router(), proxy("")))
    assert CLOSED_BECAUSE in ingress.metadata.annotations
    still_held = copy.deepcopy(ingress)
    still_held.metadata.annotations[HELD_FOR] = "web@edge"
    assert released(still_held) == ingress


def test_only_changes_that_can_matter_wake_the_controller():
    objects = deployed(router(), waived="web@door")
    cluster, controller = controller_of(*objects)
    keys = {key_of(each) for each in of_class(Ingress, objects)}
    edge = Namespace(metadata=ObjectMeta(name="edge"))
    confined = Namespace(metadata=ObjectMeta(name="edge", labels={"h9s.io/confined": "true"}))
    for changed in (record(proxy()), *of_class(Ingress | Deployment | ConfigMap, objects)):
        assert woken(cluster, controller, None, changed) == woken(cluster, controller, changed, None) == keys
    assert woken(cluster, controller, edge, confined) == woken(cluster, controller, confined, edge) == keys
    for other in (edge, ConfigMap(metadata=ObjectMeta(name="settings")), Deployment()):
        assert not woken(cluster, controller, other, other)
