"""A Compose file as the text of a Submission."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path

from h9s.compose import limits
from h9s.gateway.own_api.progress import queue_of
from tests.integration.gateway.own_api import problems, user_with, verbs
from tests.waiting import until

WEB = "name: shop\nservices:\n  web:\n    image: app\n"
DEPLOYMENT = "/apis/apps/v1/namespaces/shop/deployments/web"


async def test_it_is_deployed_as_a_stack(https):
    assert await verbs(https, WEB, dry_run=True) == ["created shop", "created web", "created web"]
    assert (await https.get(DEPLOYMENT)).status == 404
    await verbs(https, WEB)
    assert (await https.get(DEPLOYMENT)).json["metadata"]["labels"]["h9s.io/stack"] == "shop"
    assert await verbs(https, WEB) == ["unchanged web"] * 2


async def test_nothing_of_the_gateways_machine_goes_into_it(https, monkeypatch):
    for key in ("volumes: [./a:/a]", "volumes: ['~/a:/a']", "volumes: ['$PWD/a:/a']"):
        assert "it needs files from your machine" in (await problems(https, f"{WEB}    {key}"))[-1]
    # The gateway's machine has this file.
    for key in ("env_file: /etc/hosts", "label_file: /etc/hosts", "extends: {file: /etc/hosts, service: b}"):
        assert "/etc/hosts does not exist" in (await problems(https, f"{WEB}    {key}"))[-1]
    for key in (
        "    secrets: [a]\nsecrets: {a: {file: /etc/hosts}}",
        "    configs: [a]\nconfigs: {a: {file: /etc/hosts}}",
        "include: [/etc/hosts]",
    ):
        (problem,) = await problems(https, WEB + key)
        assert problem.startswith("Error ")
        assert "/etc/hosts does not exist" in problem
    assert "nothing is built here" in (await problems(https, f"{WEB}    build: ."))[-1]
    monkeypatch.setenv("OWN", "value")
    assert "not set are treated as empty: OWN" in (await problems(https, f"{WEB}    user: a$OWN"))[0]


async def test_it_needs_the_users_own_rights(https, client, gateway):
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]
    async with user_with("reader", https, client, gateway, rules=rules) as reader:
        (problem,) = await problems(reader, WEB.replace("shop", "default"))
        assert "cannot create" in problem


async def test_an_unknown_volume_is_refused_unless_its_claim_exists(https):
    plain = f"{WEB}    volumes: ['media:/media']\nvolumes:\n  media:\n"
    share = plain + "    driver_opts: {type: ext4, device: /dev/sdb1}\n"
    (problem,) = await problems(https, share)
    assert problem.startswith("Error 8 ")
    assert "does not know the type 'ext4'" in problem
    await verbs(https, plain)
    (problem,) = await problems(https, share)
    assert problem.startswith("Warning 8 ")
    assert "services keep using the volume" in problem


async def test_a_host_folder_is_tied_by_who_may_create_pods(https, client, gateway):
    text = WEB.replace("shop", "default") + "    volumes: ['/srv/shop:/data']"
    rules = [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]},
        {"apiGroups": ["*"], "resources": ["namespaces", "deployments", "services"], "verbs": ["*"]},
    ]
    async with user_with("deployer", https, client, gateway, rules=rules) as deployer:
        (problem,) = await problems(deployer, text)
        assert "has /srv/shop, you must be allowed to mount it" in problem
    assert "created host-srv-shop" in await verbs(https, text)


def _services(count, keys_of):
    return "name: default\nservices:\n" + "".join(
        f"  s{n}: {{image: b, {keys_of(n)}}}\n" for n in range(count)
    )


#: Each of its services has the same twenty large configs, which takes minutes to convert.
_SLOW = (
    f"x-text: &text {'a' * 150_000}\nx-all: &all [{', '.join(f'c{n}' for n in range(20))}]\n"
    f"configs: {{{', '.join(f'c{n}: {{content: *text}}' for n in range(20))}}}\n"
) + _services(500, lambda _: "configs: *all")


def _workers():
    """The ids of the worker processes that this process has started, and that still run."""
    found = set()
    for children in Path(f"/proc/{os.getpid()}/task").glob("*/children"):
        with suppress(FileNotFoundError, ProcessLookupError):
            for child in children.read_text().split():
                if b"worker_processes" in Path(f"/proc/{child}/cmdline").read_bytes():
                    found.add(child)
    return found


async def test_services_that_borrow_from_each_other_are_deployed(https):
    text = _services(
        40, lambda n: f"volumes_from: [{', '.join(f's{it}' for it in (n - 1, n - 2) if it >= 0)}]"
    )
    assert "created s39" in await verbs(https, text, dry_run=True)


async def test_a_text_is_stopped_when_its_time_is_used_up(https, monkeypatch):
    manifests = "".join(
        f"---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a{n}}}}}\n" for n in range(9000)
    )
    with monkeypatch.context() as patch:
        patch.setattr(limits, "CPU_SECONDS", 0.05)
        for text in (_SLOW, manifests):
            (problem,) = await problems(https, text)
            assert "was stopped: it needs more than 0.05 s of CPU time" in problem
    assert "created web" in await verbs(https, WEB)


async def test_objects_that_no_commit_could_hold_are_not_planned(https):
    text = f"x-text: &text {'a' * 100_000}\n" + _services(30, lambda _: "environment: {A: *text}")
    (problem,) = await problems(https, text)
    assert "objects have more than 2 MiB" in problem


async def test_one_users_conversions_hold_up_nobody_and_end_when_the_user_leaves(https, client, gateway):
    before = _workers()
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]
    async with user_with("busy", https, client, gateway, rules=rules) as busy:
        requests = [asyncio.create_task(problems(busy, _SLOW)) for _ in range(8)]
        try:
            await until(lambda: _workers() - before)
            assert (await https.get("/apis/h9s.io/v1/stacks")).status == 200
            assert "created web" in await verbs(https, WEB)
            assert not any(each.done() for each in requests)
            assert len(_workers() - before) == 2
        finally:
            for each in requests:
                each.cancel()
            await asyncio.wait(requests)
    # The administrator's process stays for the next submission.
    await until(lambda: len(_workers() - before) <= 1)


def test_the_service_accounts_of_a_namespace_take_their_turns_together():
    names = (
        "system:serviceaccount:a:x",
        "system:serviceaccount:a:y",
        "system:serviceaccount:b:x",
        "a:x",
        "a:y",
    )
    first, *others = map(queue_of, names)
    assert others[0] == first
    assert len(set(others)) == 4
