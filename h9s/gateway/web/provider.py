"""/ui/provider: a GET names the cluster's OpenID Connect provider, a POST takes a step of signing in there.

The bodies are AskProviderRequest and AskProviderResponse, as JSON.
"""

from __future__ import annotations

import orjson
from aiohttp import web
from google.protobuf import json_format

from h9s._pb.access_pb2 import AskProviderRequest, AskProviderResponse
from h9s.api.access.oidc import PROVIDER_PATH
from h9s.api.details import Details
from h9s.client import Client
from h9s.errors import RefusedError, UnauthenticatedError
from h9s.gateway.authentication import describe
from h9s.gateway.bodies import parse_json, read_body
from h9s.gateway.negotiation import JSON
from h9s.gateway.status import StatusError, bad_request

#: Anybody may send a body here.
_MAX_BODY_BYTES = 16 * 1024
#: The fields that a body may set, by their JSON names. The gateway itself fills in `request`.
_FIELDS = {
    each.json_name: each.name for each in AskProviderRequest.DESCRIPTOR.fields if each.name != "request"
}


async def serve(http: web.BaseRequest, client: Client) -> web.Response:
    """Answer a request for /ui/provider. `client` has the gateway's own identity. Raises StatusError,
    H9sError."""
    if http.method not in ("GET", "POST"):
        raise StatusError(405, "MethodNotAllowed", f"{PROVIDER_PATH} takes GET and POST", {})
    request = AskProviderRequest(step="describe") if http.method == "GET" else await _read(http)
    describe(request.request, http)
    try:
        answer = await client.sessions.ask_provider(request)
    except RefusedError as error:
        if http.method == "POST":
            raise StatusError(503, "ServiceUnavailable", error.message) from error
        # The cluster has no provider, so the page offers none.
        answer = AskProviderResponse()
    if answer.error:
        raise Details(answer.fault).attach_to(UnauthenticatedError(answer.error))
    body = orjson.dumps(json_format.MessageToDict(answer))
    return web.Response(body=body, content_type=JSON, headers={"Cache-Control": "no-store"})


async def _read(http: web.BaseRequest) -> AskProviderRequest:
    document = parse_json(await read_body(http, limit=_MAX_BODY_BYTES)).value
    if not isinstance(document, dict) or not all(
        name in _FIELDS and isinstance(value, str) and value.isascii() for name, value in document.items()
    ):
        raise bad_request(f"the body must be an object with ASCII text in some of {', '.join(_FIELDS)}")
    return AskProviderRequest(**{_FIELDS[name]: value for name, value in document.items()})
