"""Certificates from an authority in memory: through kills, refusals and deleted Secrets."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb import config_pb2, coordination_pb2, meta_pb2, networking_pb2
from h9s.api.ingress.acme import NAMESPACE, ORDER_LEASE
from h9s.errors import ForbiddenError
from h9s.ingress.acme.authority import AuthorityError
from h9s.ingress.acme.schedule import DAY, HOUR, MINUTE
from h9s.monitoring.metrics import REGISTRY
from tests.unit.client.virtual import until, virtual
from tests.unit.ingress.acme.worlds import cluster, site


async def set_hosts(world, name, *hosts):
    changed = await world.client.get(networking_pb2.Ingress, name)
    changed.spec.CopyFrom(site(name, *hosts).spec)
    await world.client.update(changed)
    await asyncio.sleep(15)


@virtual
async def test_one_machine_orders_after_all_answer_and_then_nothing_is_written():
    async with cluster("n1", "n2") as world:
        await world.start("n3", orders=False)
        await asyncio.sleep(1)
        world.balancers["n3"].delay = 8
        await world.client.create(site("shop", "a.example", "b.example"))
        await asyncio.sleep(50)
        assert await world.hosts("shop") == ("a.example", "b.example")
        assert (len(world.authority.orders), world.authority.failures) == (1, [])
        assert await world.warnings("shop") == []
        assert [one.challenges for one in world.balancers.values()] == ["", "", ""]
        revision = world.api.objects.revision
        await asyncio.sleep(30)
        assert world.api.objects.revision == revision


@virtual
async def test_a_machine_that_starts_during_an_order_answers_it():
    async with cluster("n1") as world:
        world.authority.hanging.add("validate")
        await world.client.create(site("shop", "a.example"))
        await until(lambda: "validate" in world.authority.requests)
        await world.start("n2")
        await until(lambda: world.balancers["n2"].configurations > 0)
        assert world.balancers["n2"].challenges == world.balancers["n1"].challenges != ""


@pytest.mark.parametrize("request_name", ["order", "validate", "finalize", "certificate"])
@virtual
async def test_another_machine_finishes_the_order_of_one_that_is_killed(request_name):
    async with cluster("n1") as world:

        def kill_after(name: str) -> None:
            if name == request_name and "n1" in world.machines:
                world.kill("n1")

        world.authority.after = kill_after
        await world.client.create(site("shop", "a.example"))
        await until(lambda: not world.machines)
        await world.start("n2")
        await asyncio.sleep(50)
        assert [await world.chain("shop")] == world.authority.issued
        assert len(world.authority.orders) == len(world.authority.accounts) == 1
        if request_name == "order":
            silent = "no howbe-ingress at 10.0.0.1 answers challenges; validating without it"
            assert await world.warnings("shop") == [silent]


@pytest.mark.parametrize("request_name", ["place_order", "validate", "finalize", "certificate"])
@virtual
async def test_an_order_outlasts_the_loss_of_all_apiservers(request_name):
    async with cluster("n1", "n2") as world:
        await world.client.create(site("shop", "a.example"))
        await until(lambda: request_name in world.authority.requests)
        for server in world.api.servers:
            world.api.kill(server)
        await asyncio.sleep(20)
        for server in world.api.servers:
            world.api.restart(server)
        await asyncio.sleep(40)
        assert [await world.chain("shop")] == world.authority.issued
        # An order whose URL could not be stored is never validated.
        assert len(world.authority.orders) == 1 + (request_name == "place_order")
        assert world.authority.requests.count("validate") == 1


@virtual
async def test_it_is_renewed_with_a_third_left_and_issued_again_for_other_hosts():
    async with cluster("n1") as world:
        await world.client.create(site("renewed", "a.example"))
        await world.skip(30)
        await world.skip(59 * DAY)
        assert len(world.authority.issued) == 1
        await world.skip(DAY)
        assert await world.chain("renewed") == world.authority.issued[1]
        labels = {"namespace": "default", "secret": "renewed"}
        expiry = REGISTRY.get_sample_value("h9s_ingress_certificate_expiry_timestamp_seconds", labels)
        assert expiry == pytest.approx(world.clock.wall() + 90 * DAY, abs=60)
        await set_hosts(world, "renewed", "a.example", "b.example")
        assert await world.hosts("renewed") == ("a.example", "b.example")
        await set_hosts(world, "renewed", "b.example")
        assert await world.hosts("renewed") == ("b.example",)


@virtual
async def test_a_bad_host_holds_up_no_other_and_its_backoff_outlasts_restarts():
    async with cluster("n1") as world:
        world.authority.unreachable.add("bad.example")
        await world.client.create(site("shop", "a.example", "bad.example"))
        await world.client.create(site("copy", "bad.example"))
        for _ in range(11):
            await world.skip(5 * MINUTE)
            world.kill("n1")
            await world.start("n1")
        assert await world.hosts("shop") == ("a.example",)
        assert len(world.authority.issued) == 1
        assert 3 <= len(world.authority.failures) <= 4
        for name in ("shop", "copy"):
            (warning,) = await world.warnings(name)
            assert warning.startswith("bad.example: validation has failed: 404")
        world.authority.unreachable.clear()
        await world.skip(HOUR)
        assert await world.hosts("shop") == ("a.example", "bad.example")
        assert await world.hosts("copy") == ("bad.example",)


@virtual
async def test_a_secret_that_is_deleted_again_and_again_stays_within_the_limit():
    async with cluster("n1") as world:
        await world.client.create(site("shop", "a.example"))
        for _ in range(14):
            await world.skip(12 * HOUR)
            if await world.chain("shop"):
                await world.client.delete(config_pb2.Secret, "shop")
        assert len(world.authority.issued) == 5
        assert (
            "3 certificates in a week; the next can be ordered at 2023-" in (await world.warnings("shop"))[0]
        )


@virtual
async def test_secrets_of_others_are_never_touched():
    async with cluster("n1") as world:
        own = config_pb2.Secret(metadata=meta_pb2.ObjectMeta(name="own", namespace="default"))
        await world.client.create(own)
        await world.client.create(site("own", "own.example"))
        await world.client.create(site("managed", "m.example", annotations={"cert-manager.io/issuer": "x"}))
        await world.client.create(site("late", "late.example"))
        await until(lambda: "finalize" in world.authority.requests)
        own.metadata.name = "late"
        await world.client.create(own)
        await world.client.create(site("replaced", "r.example"))
        await asyncio.sleep(15)
        replaced = await world.client.get(config_pb2.Secret, "replaced")
        replaced.data["tls.crt"] = b"bought"
        await world.client.update(replaced)
        await world.skip(100 * DAY)
        assert [order.hosts for order in world.authority.orders] == [("late.example",), ("r.example",)]
        assert [await world.chain(name) for name in ("own", "late", "replaced")] == [b"", b"", b"bought"]
        (warning,) = await world.warnings("managed")
        assert warning.endswith("no certificate because of the annotation cert-manager.io/issuer")


@virtual
async def test_an_older_ingress_that_is_changed_takes_no_host_of_another_namespace():
    async with cluster("n1", "n2") as world:
        await world.client.create(site("old", "old.example", age=100))
        await world.client.create(site("shop", "shop.example", namespace="team"))
        await asyncio.sleep(15)
        await set_hosts(world, "old", "old.example", "shop.example")
        assert await world.hosts("old") == ("old.example",)
        assert await world.warnings("old") == [
            "shop.example: an Ingress of another namespace holds this host"
        ]


@pytest.mark.parametrize("request_name", ["register", "place_order", "finalize"])
@virtual
async def test_nothing_is_asked_before_the_time_that_the_authority_names(request_name):
    async with cluster("n1") as world:
        world.authority.errors[request_name] = AuthorityError("too many", retry_after=DAY)
        await world.client.create(site("shop", "a.example"))
        await asyncio.sleep(15)
        world.authority.errors.clear()
        world.authority.requests.clear()
        world.kill("n1")
        await world.start("n1")
        await world.skip(23 * HOUR)
        assert world.authority.requests == []
        (warning,) = await world.warnings("shop")
        assert warning.startswith("secret 'shop': too many; it asks to wait until 2023-11-15")
        await world.skip(HOUR + MINUTE)
        assert await world.hosts("shop") == ("a.example",)
        assert len(world.authority.orders) == 1


@virtual
async def test_an_order_that_hangs_or_gives_garbage_is_continued_later():
    async with cluster("n1") as world:
        world.authority.hanging.add("finalize")
        await world.client.create(site("shop", "a.example"))
        await asyncio.sleep(310)
        world.authority.hanging.clear()
        world.authority.garbage = b"<html>"
        await world.skip(2 * MINUTE)
        assert sorted(await world.warnings("shop")) == [
            "secret 'shop': the authority has not finished the order in 300 s",
            "secret 'shop': the authority's certificate cannot be read",
        ]
        assert await world.chain("shop") == b""
        world.authority.garbage = b""
        await world.skip(3 * MINUTE)
        assert [await world.chain("shop")] == world.authority.issued


@virtual
async def test_a_certificate_whose_secret_is_refused_is_not_ordered_again():
    async with cluster("n1") as world:
        commit = world.api.commit

        def refusing(server, request):
            if b"tls.crt" in request.SerializeToString():
                error = ForbiddenError("exceeded quota")
                error.operation = 0
                raise error
            return commit(server, request)

        world.api.commit = refusing  # type: ignore[method-assign]
        await world.client.create(site("shop", "a.example"))
        for _ in range(3):
            await world.skip(5 * MINUTE)
        assert await world.warnings("shop") == ["secret 'shop': it cannot be written: exceeded quota"]
        del world.api.commit
        await world.skip(HOUR)
        assert [await world.chain("shop")] == world.authority.issued
        lease = await world.client.get(coordination_pb2.Lease, ORDER_LEASE, NAMESPACE)
        assert lease.spec.holder_identity == ""


@virtual
async def test_what_cannot_get_a_certificate_is_named_once_by_all_machines():
    async with cluster("n1", "n2") as world:
        await world.client.create(site("wild", "*.example"))
        await world.client.create(site("nameless", "a.other", secret=""))
        await asyncio.sleep(10)
        world.kill("n1")
        await world.start("n1")
        await asyncio.sleep(10)
        (wild,), (nameless,) = await world.warnings("wild"), await world.warnings("nameless")
        assert "wildcard" in wild
        assert "no secretName" in nameless
        assert world.authority.requests == []


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (AuthorityError("CAA forbids it", ends_order=True), "CAA forbids it"),
        (KeyError(), "unexpected KeyError"),
    ],
)
@virtual
async def test_a_certificate_that_was_not_issued_counts_against_no_limit(error, cause):
    async with cluster("n1") as world:
        world.authority.errors["finalize"] = error
        await world.client.create(site("shop", "a.example"))
        for _ in range(4):
            await world.skip(10 * MINUTE)
        (warning,) = await world.warnings("shop")
        assert cause in warning
        world.authority.errors.clear()
        await world.skip(10 * MINUTE)
        assert await world.hosts("shop") == ("a.example",)
