"""Recipients of notifications are added, tested and removed in the page, and the servers write to them."""

import pytest
from playwright.sync_api import expect

from tests.mail_server import mail_server, text_of
from tests.waiting import block_until
from tests.web.support import check_accessibility

PASSWORD = "s3cret & <b>+%"
SECRET = "/api/v1/namespaces/kube-system/secrets/h9s-notify"
ACTIONS = "/apis/h9s.io/v1/recipientactions"


@pytest.fixture
def mail(api):
    with mail_server("me", PASSWORD) as server:
        yield server
        api.request("DELETE", SECRET, missing_ok=True)


def fields_for(mail):
    addresses = {"to": "team@example.org", "from": "h9s@example.org", "server": mail.address}
    return {**addresses, "encryption": "insecure", "user": "me", "password": PASSWORD}


def add_action(mail):
    spec = {"action": "Add", "service": "email", "fields": fields_for(mail)}
    return {"apiVersion": "h9s.io/v1", "kind": "RecipientAction", "spec": spec}


def test_an_e_mail_recipient_is_saved_only_after_it_has_taken_a_test_message(page, api, mail, console):
    console.allow("status of 422")
    answers = []
    page.on("response", lambda response: answers.append(response) if "/recipient" in response.url else None)
    page.goto("#/notifications")
    expect(page.get_by_text("Nobody is notified")).to_be_visible()
    page.get_by_role("button", name="Add a recipient").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Send to").fill("team@example.org")
    dialog.get_by_label("Send from").fill("h9s@example.org")
    dialog.get_by_label("Mail server").fill(mail.address)
    dialog.get_by_label("Encryption").select_option("insecure")
    dialog.get_by_label("User").fill("me")
    dialog.get_by_label("Password").fill("s3cret typo")
    dialog.get_by_role("button", name="Test and save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("authentication failed")
    assert api.request("GET", SECRET, missing_ok=True) is None
    check_accessibility(page)

    dialog.get_by_label("Password").fill(PASSWORD)
    dialog.get_by_role("button", name="Test and save").click()
    row = page.get_by_role("row", name="e-mail to team@example.org")
    expect(row.get_by_text("On", exact=True)).to_be_visible()
    assert [text_of(each).strip() for each in mail.messages] == ["This is a test message from h9s."]
    check_accessibility(page)

    row.get_by_role("button", name="Test").click()
    dialog.get_by_role("button", name="Send a test message").click()
    expect(dialog).to_be_hidden()
    assert len(mail.messages) == 2
    assert not [each.url for each in answers if each.request.method == "POST" and "s3cret" in each.text()]
    assert "s3cret" not in str(api.request("GET", "/apis/h9s.io/v1/recipients"))
    assert "s3cret" not in str(api.request("GET", "/apis/h9s.io/v1/settinggroups"))

    row.get_by_role("button", name="Remove").click()
    dialog.get_by_role("button", name="Remove").click()
    expect(page.get_by_text("Nobody is notified")).to_be_visible()
    assert api.request("GET", SECRET, missing_ok=True) is None


def test_the_page_says_why_messages_are_waiting_and_they_arrive_later(page, api, mail, namespace):
    api.request("POST", ACTIONS, add_action(mail))
    mail.password = "changed"
    container = {"name": "main", "image": "h9s-hello:1", "command": ["false"]}
    pod = {"restartPolicy": "Never", "containers": [container]}
    job = {"metadata": {"name": "migrate"}, "spec": {"backoffLimit": 0, "template": {"spec": pod}}}
    api.create({"apiVersion": "batch/v1", "kind": "Job", **job}, namespace)
    page.goto("#/notifications")
    row = page.get_by_role("row", name="e-mail to team@example.org")
    expect(row).to_contain_text("Messages are waiting")
    expect(row).to_contain_text("authentication failed")
    mail.password = PASSWORD
    expect(row.get_by_text("On", exact=True)).to_be_visible()
    block_until(lambda: any(f"Job {namespace}/migrate is unhealthy" in text_of(it) for it in mail.messages))


def test_the_server_sends_nothing_for_a_dry_run_or_for_a_user_who_may_not_save(open_page, api, mail, console):
    api.request("POST", f"{ACTIONS}?dryRun=All", add_action(mail))
    reader = {"apiGroups": [""], "resources": ["secrets"], "resourceNames": ["h9s-notify"], "verbs": ["get"]}
    role = {"kind": "ClusterRole", "metadata": {"name": "notify-reader"}, "rules": [reader]}
    api.create({"apiVersion": "rbac.authorization.k8s.io/v1", **role})
    token = api.create_user("notify-reader", "notify-reader")
    page = open_page(token, viewport={"width": 360, "height": 800})
    page.goto("#/notifications")
    expect(page.get_by_text("Nobody is notified")).to_be_visible()
    expect(page.get_by_role("button", name="Add a recipient")).to_have_count(0)
    answer = page.request.post(ACTIONS, data=add_action(mail), headers={"Authorization": f"Bearer {token}"})
    assert answer.status == 403
    assert mail.messages == []
    assert api.request("GET", SECRET, missing_ok=True) is None
