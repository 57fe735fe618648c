"""What recipients get from the real Apprise, and what its failures show."""

import json
import ssl
import subprocess
import sys

import pytest
import requests
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from h9s import pki
from h9s.api.cluster.notifications import distinct
from h9s.diagnosis.verdict import Subject
from h9s.errors import H9sError, InvalidError, UsageError
from h9s.notifier import apprise_call, saved
from h9s.notifier.alerts import Alert
from h9s.notifier.destinations import Recipient, id_of
from h9s.notifier.recipient_urls import url_of
from h9s.notifier.webhook import DeliveryError
from h9s.settings.table import Notifications
from tests.mail_server import mail_server, text_of

PASSWORD = "p@ss w+rd/&=%41?#:s3cret"
MAIL = {
    "to": "team+h9s@example.org",
    "from": "h9s@gmail.com",
    "encryption": "insecure",
    "user": "me@gmail.com",
}
DISCORD = "https://discord.com/api/webhooks/123456789012345678/s3cret-Token_abc"
CRASH = Alert(Subject("Deployment", "shop", "web"), True, "<!channel> @everyone <b>größe</b>", "fix it")


@pytest.fixture
def posted(monkeypatch):
    """The requests that Apprise makes in this process. None of them leaves it."""
    seen = []

    def answer(_, request, **options):
        seen.append(request)
        response = requests.Response()
        response.status_code, response._content, response.request = 200, b'{"ok": true}', request
        return response

    monkeypatch.setattr(requests.Session, "send", answer)
    return seen


@pytest.fixture
def tls(tmp_path, monkeypatch):
    """`tls()`: what a server encrypts with. By default, Apprise trusts its certificate on loopback."""
    trusted = pki.create_ca("mail")
    (tmp_path / "ca").write_bytes(trusted.certificate)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca"))

    def context(*, is_trusted=True, address="127.0.0.1"):
        ca = trusted if is_trusted else pki.create_ca("other")
        own = pki.issue(ca, common_name="mail", organization="mail", ip_addresses=[address], server=True)
        own.save(tmp_path / "crt", tmp_path / "key")
        result = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        result.load_cert_chain(tmp_path / "crt", tmp_path / "key")
        return result

    return context


def mailbox(server, encryption):
    fields = {**MAIL, "server": server.address, "password": PASSWORD, "encryption": encryption}
    return Recipient(url_of("email", fields))


@pytest.mark.parametrize("encryption", ["starttls", "ssl"])
async def test_an_e_mail_is_sent_encrypted(tls, encryption):
    with mail_server(MAIL["user"], PASSWORD, tls(), starttls=encryption == "starttls") as server:
        await mailbox(server, encryption).test("lab")
    assert (server.logins, len(server.messages)) == ([True], 1)


@pytest.mark.parametrize("encryption", ["starttls", "ssl"])
@pytest.mark.parametrize("flaw", [{"is_trusted": False}, {"address": "127.0.0.2"}])
async def test_a_server_with_an_invalid_certificate_gets_no_password(tls, encryption, flaw):
    with (
        mail_server(MAIL["user"], PASSWORD, tls(**flaw), starttls=encryption == "starttls") as server,
        pytest.raises(DeliveryError, match="certificate verify failed"),
    ):
        await mailbox(server, encryption).test("lab")
    assert server.logins == []


@pytest.mark.parametrize(("encryption", "cause"), [("starttls", "STARTTLS extension"), ("ssl", "SSL")])
async def test_a_server_without_encryption_gets_no_password(encryption, cause):
    with (
        mail_server(MAIL["user"], PASSWORD) as server,
        pytest.raises(DeliveryError, match=f"{cause}.*Check that the encryption"),
    ):
        await mailbox(server, encryption).test("lab")
    assert server.logins == []


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("mailtos://smtp.mail.test:587?smtp=smtp.mail.test&user=me&pass=s3cret", "user at smtp.mail.test: *"),
        ("mailtos://me:s3cret@smtp.mail.test?user=me", "user at *.mail.*: *"),
        ("tgram://s3cret?to=mail", "user at smtp.*.test: *"),
    ],
)
def test_a_failure_keeps_its_words_but_for_those_that_may_be_a_credential(url, shown):
    assert Recipient(url)._without_credentials("user at smtp.mail.test: s3cret") == shown


@pytest.mark.parametrize(
    ("url", "label"),
    [
        ("ntfy://user:s3cret@host/topic?mode=private", "ntfy at host"),
        ("ntfy://user:s3/cret@host/topic?mode=private", "ntfy"),
        ("ntfy://user:s3?cret@host/topic?a=b&mode=private", "ntfy"),
        ("ntfys://topic", "ntfy"),
    ],
)
def test_a_label_shows_no_credential(url, label):
    assert Recipient(url).label == label


async def test_an_e_mail_goes_through_the_given_server_with_any_password():
    with mail_server(MAIL["user"], PASSWORD) as server:
        recipient = Recipient(
            url_of("email", {**MAIL, "server": f" {server.address} ", "password": PASSWORD})
        )
        await recipient.send([CRASH, Alert(Subject("Node", "", "n1"), False)], "lab")
    (message,) = server.messages
    assert recipient.label == "e-mail to team+h9s@example.org"
    assert (message["To"], message["Subject"]) == (MAIL["to"], "[lab] 1 new problem, 1 problem has ended")
    assert text_of(message).splitlines() == [
        "Deployment shop/web is unhealthy: `<\u200b!channel> @\u200beveryone <\u200bb>größe<\u200b/b>`."
        " Next step: `fix it`",
        "Node n1 is back",
    ]


async def test_a_wrong_password_is_named_as_the_cause_and_not_shown():
    with mail_server(MAIL["user"], "another") as server:
        recipient = Recipient(url_of("email", {**MAIL, "server": server.address, "password": PASSWORD}))
        with pytest.raises(DeliveryError, match=r"535.*authentication failed") as caught:
            await recipient.test("lab")
    assert "s3cret" not in caught.value.message


async def test_ntfy_gets_its_token_and_a_refusal_shows_neither_token_nor_topic():
    seen = []

    async def take(request):
        seen.append((request.headers["Authorization"], await request.json()))
        return web.json_response({"error": "s3cret-topic tk_s3cret is forbidden"}, status=403)

    async with RawTestServer(take) as server:
        url = url_of("ntfy", {"url": str(server.make_url("/s3cret-topic/")), "token": "tk_s3cret"})
        with pytest.raises(
            DeliveryError, match=r"^ntfy at 127.0.0.1:\d+ did not take the message.*403"
        ) as caught:
            await Recipient(f"{url}&optional=yes").test("lab")
    ((authorization, body),) = seen
    assert (authorization, body["topic"], body["title"]) == ("Bearer tk_s3cret", "s3cret-topic", "[lab] Test")
    assert "s3cret" not in caught.value.message


async def test_an_unknown_service_is_refused_without_its_url():
    with pytest.raises(DeliveryError, match="has a URL that Apprise cannot use") as caught:
        await Recipient("telegramm://123456:s3cret/42").check()
    assert "s3cret" not in caught.value.message


@pytest.mark.parametrize(("chat", "chat_id"), [("-1001234567", -1001234567), ("@alerts", "@alerts")])
def test_telegram_gets_the_lines_as_text(posted, chat, chat_id):
    url = url_of("telegram", {"token": "123456789:s3cret-abc\n", "chat": chat})
    apprise_call.send(url, "[lab] Test", ["a <b>x</b>", "b"], is_firing=True)
    (request,) = posted
    body = json.loads(request.body)
    assert request.url == "https://api.telegram.org/bot123456789:s3cret-abc/sendMessage"
    assert (body["chat_id"], body["parse_mode"]) == (chat_id, "HTML")
    assert "a &lt;b&gt;x&lt;/b&gt;\nb" in body["text"].replace("\r", "")


def test_discord_gets_one_message_that_fits_and_names_every_alert(posted):
    lines = [f"Deployment shop/web-{number} is unhealthy: `{'x' * 400}`" for number in range(Recipient.batch)]
    apprise_call.send(url_of("discord", {"url": DISCORD}), "[lab] 10 new problems", lines, is_firing=True)
    (request,) = posted
    content = json.loads(request.body)["content"]
    assert request.url.partition("?")[0] == DISCORD
    assert len(content) <= 2000
    assert [line.count("`") for line in content.splitlines() if "shop/web-" in line] == [2] * len(lines)


def test_a_url_cannot_send_out_a_file_of_the_server(posted, tmp_path):
    (tmp_path / "key.json").write_text('{"content": "the key"}')
    url = f"{url_of('discord', {'url': DISCORD})}?template={tmp_path}/key.json"
    with pytest.raises(H9sError):
        apprise_call.send(url, "title", ["line"], is_firing=True)
    assert posted == []


@pytest.mark.parametrize(
    ("service", "fields", "said"),
    [
        ("email", {**MAIL, "server": "smtp://s3cret"}, "HOST or HOST:PORT"),
        ("email", {**MAIL, "server": "mail:99999"}, "between 1 and 65535"),
        ("email", {**MAIL, "server": "mail"}, "both a user and a password"),
        ("email", {**MAIL, "server": "mail", "password": "größe s3cret"}, "only ASCII"),
        ("email", {**MAIL, "to": "a@example.org, s3cret@example.org"}, "one e-mail address"),
        ("email", {**MAIL, "to": "a@" + "." * 10**6 + " "}, "longer than"),
        ("telegram", {"token": "s3cret", "chat": "1"}, "token must look like"),
        ("discord", {"url": "https://discord.com/channels/1/s3cret"}, "must look like"),
        ("ntfy", {"url": "s3cret"}, "must begin with https://"),
        ("ntfy", {"url": "https://ntfy.sh/"}, "must look like"),
        ("ntfy", {"url": "https://ntfy.sh/a", "password": "s3cret"}, "only the fields url, token"),
        ("s3cret", {}, "must be one of email"),
    ],
)
def test_a_mistake_in_the_form_is_named_without_quoting_it(service, fields, said):
    with pytest.raises(InvalidError, match=said) as caught:
        url_of(service, fields)
    assert "s3cret" not in caught.value.message


@pytest.mark.parametrize("text", ["", "s3cret", "ntfy://a ntfy://s3cret", "ntfy://" + "s3cret" * 2000])
def test_a_recipient_is_one_url(text):
    with pytest.raises(UsageError) as caught:
        Recipient(text)
    assert "s3cret" not in caught.value.message


def test_no_daemon_loads_apprise():
    modules = "h9s.notifier.notifier, h9s.gateway.own_api.recipients"
    code = f"import sys, {modules}; sys.exit('apprise' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.parametrize(
    "pattern",
    ["mailtos://mail:587?user=me&pass={}&to=a@example.org", "ntfys://me:{}@ntfy.example.org:8443/a"],
)
def test_a_new_password_replaces_the_recipient_and_cannot_be_guessed_from_its_id(pattern):
    old, new = Recipient(pattern.format("old")), Recipient(pattern.format("n%40w"))
    other = Recipient(old.url.replace("example.org", "example.com"))
    setting = Notifications(recipients=(old.url, other.url))
    assert saved.with_destination(setting, new).recipients == (new.url, other.url)
    assert id_of(old) == id_of(new) != id_of(other)


def test_addresses_in_the_path_are_no_password():
    urls = ("mailtos://mail:587/a@example.org", "mailtos://mail:587/b@example.org")
    assert distinct(urls) == urls
