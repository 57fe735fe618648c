"""A page from another origin cannot use the credentials that a browser or a proxy adds to its requests."""

from __future__ import annotations

import base64
import json

import pytest

from h9s.gateway.streams.protocol_switches import TOKEN_PROTOCOL
from tests.integration.gateway.objects import MAPS, config_map

OTHER = "https://elsewhere.example"
BROWSER = {"User-Agent": "Mozilla/5.0"}
WEBSOCKET = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": base64.b64encode(bytes(16)).decode(),
}
EXEC = "/api/v1/namespaces/default/pods/missing/exec?command=true&stdout=1"
OWN_TOKEN = {"Sec-WebSocket-Protocol": f"{TOKEN_PROTOCOL}d3Jvbmc, v5.channel.k8s.io"}
REFUSED = [
    {"Origin": OTHER, "Sec-Fetch-Site": "cross-site"},
    {"Origin": "https://wiki.example.com", "Sec-Fetch-Site": "same-site"},
    {"Origin": OTHER},
    # A sandboxed page that a pod serves through the gateway.
    {"Origin": "null"},
    # Another program on the user's computer, which may also be the gateway's.
    {"Origin": "https://127.0.0.1:1"},
    {"Origin": "http://localhost"},
    # A page that calls `kubectl proxy`.
    {"Origin": OTHER, "X-Forwarded-For": "127.0.0.1"},
    # The certificate counts before the token.
    {"Origin": OTHER, **OWN_TOKEN},
]


async def create(https, headers, query=""):
    """Send what a page can send without a preflight request: a body without a type."""
    body = json.dumps(config_map()).encode()
    return await https.request(
        "POST", MAPS + query, data=body, headers=headers, skip_auto_headers=["Content-Type"]
    )


async def test_another_origin_can_neither_write_nor_read_nor_open_a_websocket(https):
    before = (await https.get(MAPS)).json["items"]
    for headers in REFUSED:
        answers = (
            await create(https, BROWSER | headers),
            await https.get(MAPS, headers=BROWSER | headers),
            await https.get(EXEC, headers=BROWSER | WEBSOCKET | headers),
        )
        assert [each.status for each in answers] == [403, 403, 403], headers
        assert all("cross-origin" in each.json["message"] for each in answers)
    form = {"Origin": OTHER, "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}
    assert (await create(https, form)).status == 403
    assert (await https.get(MAPS)).json["items"] == before


async def test_the_own_page_proxies_and_libraries_pass(https, gateway):
    public = "https://cluster.example.com"
    for headers in (
        {},
        {"Origin": "http://localhost"},
        BROWSER | {"Origin": gateway.url},
        BROWSER | {"Origin": public, "Sec-Fetch-Site": "same-origin"},
        BROWSER | {"Origin": public, "Host": "Cluster.example.com:443"},
        BROWSER | {"Origin": public, "X-Forwarded-Host": "cluster.example.com, inner.example.com"},
        BROWSER | {"Origin": "http://localhost:8001", "X-Forwarded-For": "127.0.0.1"},
    ):
        assert (await create(https, headers, "?dryRun=All")).status == 201, headers
        assert (await https.get(EXEC, headers=WEBSOCKET | headers)).status == 404, headers


async def test_links_and_the_files_of_the_page_work_from_anywhere(https):
    link = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}
    assert (await https.get(MAPS, headers=link)).status == 200
    from_terminal = {"Origin": "null", "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "script"}
    assert (await https.get("/ui/terminal/frame.js", headers=from_terminal)).status == 200


async def test_a_websocket_with_its_own_token_is_judged_by_that_token(gateway):
    """This is the page's terminal behind a proxy that hides the host."""
    async with gateway.https(None) as https:
        headers = BROWSER | WEBSOCKET | OWN_TOKEN | {"Origin": "https://cluster.example.com"}
        assert (await https.get(EXEC, headers=headers)).status == 401
        assert (await https.get(EXEC, headers=headers | {"Authorization": "Bearer added"})).status == 403


@pytest.mark.parametrize("kind", ["pods", "services"])
async def test_a_sandboxed_page_of_a_pod_loads_its_files_and_nothing_else(https, kind):
    script = BROWSER | {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "script"}
    owner = f"/api/v1/namespaces/default/{kind}/missing"
    file = f"{owner}/proxy/app.js"
    assert (await https.get(file, headers=script)).status == 404
    refused = (
        await https.request("POST", file, headers=script),
        await https.get(file, headers=script | WEBSOCKET),
        await https.get(file, headers=script | {"Origin": "null"}),
        await https.get(f"/api/v1/namespaces/default/{kind}/proxy", headers=script),
        await https.get("/api/v1/nodes/missing/proxy/metrics", headers=script),
    )
    assert [each.status for each in refused] == [403] * 5


async def test_a_program_with_a_bearer_token_is_judged_by_that_token_unless_it_is_a_proxy(https, gateway):
    headers = BROWSER | {"Origin": "file://", "Sec-Fetch-Site": "cross-site", "Authorization": "Bearer wrong"}
    # The certificate counts before the token.
    assert (await https.get(MAPS, headers=headers)).status == 403
    async with gateway.https(None) as program:
        assert (await program.get(MAPS, headers=headers)).status == 401
        assert (await program.get(MAPS, headers=headers | {"X-Forwarded-For": "127.0.0.1"})).status == 403
