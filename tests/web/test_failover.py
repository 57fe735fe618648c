"""The page while its gateway and the leader die."""

from __future__ import annotations

from playwright.sync_api import expect

from h9s._pb import meta_pb2
from h9s._pb.services_pb2 import Service, ServiceSpec
from h9s.client import operations
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.temporary import leader_id
from tests.kubernetes.faults import run_blocking
from tests.web.links import expect_signed_in, new_link
from tests.web.support import CONNECTION_ERRORS, check_accessibility


def test_the_page_signs_in_and_misses_nothing_through_the_loss_of_leader_and_gateway(
    cluster, namespace, open_page, console, faults
):
    console.allow(CONNECTION_ERRORS)
    layout, own_gateway = cluster.layout, cluster.layout.gateway_address("g1")
    run_blocking(
        commit_each(
            cluster,
            operations.create(external_service(namespace, "changed")),
            operations.create(external_service(namespace, "deleted")),
        )
    )
    # One page has only its gateway, the other the address that leads to all.
    alone, balanced = pages = open_page(None, address=own_gateway), open_page(None)
    alone.goto(new_link(layout, address=own_gateway))
    expect_signed_in(alone, "admin")

    check_signing_in_survives_the_loss_of_the_leader(cluster, faults, layout, balanced)

    for page in pages:
        page.goto(f"#/services?view=list&namespace={namespace}")
        expect(names_on(page)).to_have_text(["changed", "deleted"])
        page.get_by_role("searchbox", name="Filter Services").fill("ed")
    check_a_page_without_its_gateway_says_that_it_is_offline(faults, alone)
    check_only_the_page_with_a_gateway_follows_changes(cluster, namespace, alone, balanced)
    check_both_pages_catch_up_and_keep_the_focus(cluster, pages)


def check_signing_in_survives_the_loss_of_the_leader(cluster, faults, layout, balanced):
    link, leader = new_link(layout), run_blocking(leader_id(cluster))
    faults.freeze(leader)
    with balanced.expect_request("**/ui/session"):
        balanced.goto(link)
    cluster.kill(leader)
    expect_signed_in(balanced, "admin")


def check_a_page_without_its_gateway_says_that_it_is_offline(faults, alone):
    faults.kill_each_gateway()
    expect(alone.locator("#connection")).to_have_text("Offline")
    expect(alone.get_by_role("banner")).to_contain_text("The page catches up by itself")
    check_accessibility(alone)


def check_only_the_page_with_a_gateway_follows_changes(cluster, namespace, alone, balanced):
    run_blocking(
        commit_each(
            cluster,
            operations.create(external_service(namespace, "added")),
            operations.update(external_service(namespace, "changed", "new.example.com")),
            operations.delete(Service, "deleted", namespace),
        )
    )
    expect(names_on(balanced)).to_have_text(["added", "changed"])
    expect(names_on(alone)).to_have_text(["changed", "deleted"])


def check_both_pages_catch_up_and_keep_the_focus(cluster, pages):
    cluster.start("g1")
    for page in pages:
        expect_signed_in(page, "admin")
        expect(names_on(page)).to_have_text(["added", "changed"])
        expect(page.get_by_role("row").filter(has_text="changed")).to_contain_text("new.example.com")
        expect(page.get_by_role("searchbox", name="Filter Services")).to_be_focused()


def external_service(namespace, name, target="old.example.com"):
    metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace)
    return Service(metadata=metadata, spec=ServiceSpec(type="ExternalName", external_name=target))


async def commit_each(cluster, *changes):
    async with open_client(cluster.layout) as client:
        for change in changes:
            await client.commit([change])


def names_on(page):
    return page.get_by_role("table", name="Services").get_by_role("link")
