"""/ui/session: a POST exchanges the code of a sign-in link for a token, a DELETE ends the token's session."""

from __future__ import annotations

import orjson
from aiohttp import web

from h9s._pb.access_pb2 import RequestInfo
from h9s.api.access.sessions import PAGE_PATH
from h9s.api.details import Details
from h9s.client import Client
from h9s.errors import UnauthenticatedError
from h9s.gateway.authentication import bearer_token, describe
from h9s.gateway.bodies import parse_json, read_body
from h9s.gateway.negotiation import JSON
from h9s.gateway.status import StatusError, bad_request

SESSION_PATH = f"{PAGE_PATH}session"
#: Anybody may send a body here.
_MAX_BODY_BYTES = 1024


async def serve(http: web.BaseRequest, client: Client) -> web.Response:
    """Answer a request for /ui/session. `client` has the gateway's own identity. Raises StatusError,
    H9sError."""
    info = RequestInfo()
    describe(info, http)
    if http.method == "POST":
        return await _sign_in(http, client, info)
    if http.method == "DELETE":
        await client.sessions.sign_out(bearer_token(http), info)
        return web.Response(status=204)
    raise StatusError(405, "MethodNotAllowed", f"{SESSION_PATH} takes POST and DELETE", {})


async def _sign_in(http: web.BaseRequest, client: Client, info: RequestInfo) -> web.Response:
    document = parse_json(await read_body(http, limit=_MAX_BODY_BYTES)).value
    code = document.get("code") if isinstance(document, dict) else None
    if not isinstance(code, str):
        raise bad_request('the body must be {"code": "CODE"}, with the last part of a sign-in link')
    answer = await client.sessions.sign_in(code, info)
    if answer.error:
        raise Details(answer.fault).attach_to(UnauthenticatedError(answer.error))
    body = orjson.dumps({"token": answer.token, "expirationTimestamp": answer.expires_at.ToJsonString()})
    return web.Response(status=201, body=body, content_type=JSON, headers={"Cache-Control": "no-store"})
