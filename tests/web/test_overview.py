import re

from playwright.sync_api import expect

from tests.web.support import HOSTILE, HOSTILE_SHOWN, check_accessibility, check_no_markup, deployment


def headline(page):
    return page.locator(".page-header p")


def test_the_overview_says_what_is_not_well_until_it_is_mended(page, api, namespace):
    page.goto(f"#/?namespace={namespace}")
    expect(page.get_by_text("Nothing runs here yet")).to_be_visible()
    expect(page.get_by_role("link", name=re.compile("^Nodes.*ready"))).to_contain_text("2 of 2 ready")
    expect(page.get_by_role("link", name=re.compile("^Control plane"))).to_contain_text(
        re.compile(r"r\d leads")
    )

    large = api.create(deployment("large", resources={"requests": {"cpu": "5000"}}), namespace)
    problems = page.get_by_role("list", name="Problems")
    expect(problems).to_contain_text("too little free cpu")
    expect(problems.get_by_role("listitem")).to_have_count(1)
    expect(page.get_by_text(f"1 object needs attention in {namespace}.")).to_be_visible()

    container = {"name": "main", "image": "h9s-hello:1", "resources": {"requests": {"cpu": "125m"}}}
    api.patch(large, {"spec": {"template": {"spec": {"containers": [container]}}}})
    expect(problems).to_have_count(0)
    expect(page.get_by_role("link", name=re.compile("^Workloads.*ready"))).to_contain_text("1 of 1 ready")
    expect(page.locator(".overview-gauge", has_text="Requested").first).to_contain_text("125m")

    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": "note"},
        "involvedObject": {"kind": "Pod", "namespace": namespace, "name": HOSTILE},
        "message": HOSTILE,
        "lastTimestamp": "2100-01-01T00:00:00Z",
    }
    api.create(event, namespace)
    expect(page.locator(".overview-events li").first).to_contain_text(HOSTILE_SHOWN)
    check_no_markup(page)
    check_accessibility(page)


def test_requests_are_followed_from_an_ingress_to_the_endpoints(page, api, namespace):
    web = api.create(deployment("web", replicas=2), namespace)
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    service = api.create(service, namespace)
    paths = [
        {"path": path, "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
        for path, name in (("/", "web"), ("/old", "gone"))
    ]
    rules = {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}
    ingress = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop"}}
    api.create(ingress | {"spec": rules}, namespace)

    page.goto(f"#/services?namespace={namespace}")
    endpoints = page.get_by_role("list", name="They go to").get_by_role("listitem")
    expect(endpoints).to_contain_text(["50%", "50%"])
    api.patch(web, {"spec": {"replicas": 1}})
    expect(endpoints).to_have_text([re.compile(r"web-.*100%.*:8080 on n\d")])

    page.get_by_role("link", name="shop.example/").click()
    expect(page.get_by_role("list", name="They pass").last).to_contain_text("Service gone does not exist")
    check_accessibility(page)

    page.goto(f"#/services?namespace={namespace}&view=list")
    expect(page.get_by_role("table", name="Services")).to_contain_text("1 of 1")
    expect(page.get_by_role("table", name="Ingresses")).to_contain_text("shop.example/old")

    api.patch(service, {"spec": {"ports": [{"port": 80, "targetPort": "htp"}]}})
    page.goto(f"#/services?namespace={namespace}")
    expect(endpoints).to_contain_text(["Its pods have no port named “htp”"])


def test_the_overview_says_what_would_stop_without_a_machine(page, api, namespace):
    pinned = deployment("pinned")
    pinned["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": "n2"}
    api.create(pinned, namespace)
    api.create(pinned | {"metadata": {"name": "shop-db", "labels": {"h9s.io/stack": "shop"}}}, namespace)
    page.goto(f"#/?namespace={namespace}")
    card = page.locator(".overview-survival")
    expect(card).to_contain_text(re.compile("Something would stop without.* n2"))
    named = (
        card.get_by_role("list", name="What would be affected").get_by_role("listitem").filter(has_text="n2")
    )
    expect(named).to_contain_text(re.compile(f"Would stop: .*Deployment pinned in {namespace}"))
    expect(named.get_by_role("link", name=f"Stack shop in {namespace}")).to_have_attribute(
        "href", re.compile(f"^#/stacks/{namespace}/shop")
    )
    expect(headline(page)).to_contain_text("Losing one machine would cause an outage.")
    expect(headline(page)).not_to_contain_text("Nothing needs attention")
    check_accessibility(page)
    card.locator("summary").click()
    expect(card.get_by_role("listitem").filter(has_text=f"pinned in {namespace} stops")).to_contain_text(
        "from the pod's nodeSelector"
    )


def test_the_overview_gives_no_all_clear_before_it_knows_what_a_lost_machine_would_stop(page, namespace):
    page.route("**/plans/any-node", lambda _: None)
    with page.expect_request("**/plans/any-node"):
        page.goto(f"#/?namespace={namespace}")
    expect(page.locator(".overview-survival")).to_contain_text("Checking each machine")
    expect(headline(page)).to_have_text("Checking the cluster.")


def test_the_overview_shows_the_last_drill(page, api):
    spec = {"action": "Drill", "machines": ["n2"], "cancelled": True}
    order = api.create(
        {"apiVersion": "h9s.io/v1", "kind": "Maintenance", "metadata": {"name": "a"}, "spec": spec}
    )
    result = {"kind": "Service", "name": "web", "awayMilliseconds": 7500, "difference": HOSTILE}
    status = {"phase": "Succeeded", "message": "n2 was cut off", "results": [result]}
    api.request("PATCH", "/apis/h9s.io/v1/maintenances/a/status", {"status": status})
    page.goto("#/")
    page.reload()
    card = page.locator(".overview-drill")
    expect(card).to_contain_text("n2 was cut off")
    card.locator("summary").click()
    expect(card.get_by_role("listitem")).to_contain_text("Down for 7.5 s")
    expect(headline(page)).to_contain_text("The last drill did not go as planned.")
    check_no_markup(page)
    check_accessibility(page)
    page.get_by_role("link", name="All results").click()
    expect(page.get_by_role("table", name="Results of a")).to_contain_text("Service web")
    api.delete(order)


def test_overdue_backups_need_attention(page, api, namespace):
    target = {"apiVersion": "h9s.io/v1", "kind": "BackupTarget", "metadata": {"name": "overdue"}}
    target = api.create(target | {"spec": {"url": "/nonexistent/backups", "schedule": "never"}})
    try:
        status = {"completeDueTime": "2020-01-01T00:00:00Z"}
        api.request("PATCH", "/apis/h9s.io/v1/backuptargets/overdue/status", {"status": status})
        page.goto(f"#/?namespace={namespace}")
        expect(page.get_by_role("list", name="Problems")).to_contain_text("overdueBackupTarget")
        expect(headline(page)).to_contain_text("1 object needs attention")
    finally:
        api.delete(target)
