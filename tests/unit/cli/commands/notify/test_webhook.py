"""The messages of `howbectl notify`, and webhooks that do not take them."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from h9s.diagnosis.verdict import Subject
from h9s.notifier.alerts import Alert
from h9s.notifier.webhook import DeliveryError, Webhook, message
from tests.waiting import TIMEOUT_SECONDS, expiring


def test_a_cause_stays_text_in_a_chat():
    cause = "`<!channel>` @all\n[x](y) & more"
    body = message([Alert(Subject("Pod", "shop", "a"), is_firing=True, cause=cause)], cluster="lab")
    assert body["text"] == "[lab] Pod shop/a is unhealthy: `'&lt;!channel&gt;' @all [x](y) &amp; more`"
    assert body["alerts"] == [
        {"status": "firing", "kind": "Pod", "namespace": "shop", "name": "a", "cause": cause}
    ]


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("@channel [fix it](example.org)", "@channel [fix it](example.org)"),
        ("<!here> `*bold*`", "&lt;!here&gt; '*bold*'"),
        ("www.example.org", "www.example.org"),
        ("a\nb\u2028c\u202ed\x1b", "a b c d"),
    ],
)
@pytest.mark.parametrize("is_firing", [True, False])
def test_a_name_stays_text_in_a_chat(name, shown, is_firing):
    body = message([Alert(Subject("Sync", "", f"home/folders/{name}"), is_firing)], cluster=name)
    state = "is unhealthy" if is_firing else "is healthy again"
    assert body["text"] == f"[`{shown}`] `Sync home/folders/{shown}` {state}"


@asynccontextmanager
async def answering(answer):
    served = asyncio.Event()

    async def serve(reader, writer):
        await (reader.read() if answer is None else reader.readuntil(b"}"))
        writer.write(answer or b"")
        writer.close()
        await writer.wait_closed()
        served.set()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        await served.wait()


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (b"HTTP/1.1 404 Not Found\r\nContent-Length: 10\r\n\r\nno_service", "answers 404 no_service"),
        (b"HTTP/1.1 404 Not Found\r\nContent-Length: 10\r\n\r\nno /secret", "answers 404 no /*"),
        (b"HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n", "answers 302"),
        (b"SSH-2.0\r\n\r\n", "does not speak HTTP"),
        (b"", "cannot be reached: Server disconnected"),
        (None, "did not respond within 0.5 s"),
    ],
)
async def test_a_failure_names_the_cause_but_not_the_secret_path(answer, said):
    async with answering(answer) as host:
        with pytest.raises(DeliveryError) as raised:
            await Webhook(
                f"http://{host}/secret", timeout=expiring(0.5) if answer is None else TIMEOUT_SECONDS
            ).send({})
    assert raised.value.message == f"the webhook at {host} {said}"


@pytest.mark.parametrize("url", ["chat.example/hook", "ftp://chat.example", "http://", "http://a:port/"])
def test_what_is_no_url_is_refused_at_once(howbectl, url):
    result = howbectl("notify --webhook", url)
    assert result.exit_code != 0
    assert result.stderr.startswith("error: --webhook ")


def test_the_next_step_follows_the_cause_and_stays_text():
    alert = Alert(Subject("Pod", "shop", "a"), True, "it crashes", "run `x <y>`", ("4 restarts",))
    body = message([alert], cluster="lab")
    assert body["text"].endswith("is unhealthy: `it crashes`. Next step: `run 'x &lt;y&gt;'`")
    assert (body["alerts"][0]["nextStep"], body["alerts"][0]["evidence"]) == ("run `x <y>`", ["4 restarts"])
