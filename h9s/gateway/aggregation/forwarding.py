"""Passes a request to the Service of an APIService, and names its user in X-Remote headers."""

from __future__ import annotations

import asyncio
from typing import NoReturn
from urllib.parse import quote, unquote

from aiohttp import web
from multidict import CIMultiDict

from h9s._pb.access_pb2 import UserInfo
from h9s._pb.extensions_pb2 import APIService
from h9s.api.access.front_proxy import EXTRA_PREFIX, GROUP_HEADER, UID_HEADER, USER_HEADER
from h9s.client import Client
from h9s.client.http.endpoints import ready_endpoints, server_name
from h9s.client.http.exchange import Exchange
from h9s.concurrency.time_limit import time_limit
from h9s.errors import NotFoundError, RefusedError, UnavailableError
from h9s.gateway.aggregation.connections import Connections
from h9s.gateway.authentication import check
from h9s.gateway.status import StatusError, bad_request
from h9s.gateway.streams.byte_streams import run_with
from h9s.gateway.streams.protocol_switches import wanted_upgrade
from h9s.gateway.streams.proxy.destinations import unavailable
from h9s.gateway.streams.proxy.relay import forwarded_headers, relay, request_head

#: The time limit until the response begins.
_ANSWER_SECONDS = 60.0
#: How often the apiservers are asked whether a user's request may go on, and how long they may take.
_CHECK_SECONDS = 0.5
_CHECK_LIMIT_SECONDS = 5.0
#: These words decide how the other segments of a path are read.
_KEYWORDS = ("watch", "namespaces")
#: How many segments of a path can affect authorization. The longest form is
#: `/apis/GROUP/VERSION/watch/namespaces/NAMESPACE/RESOURCE/NAME/SUBRESOURCE`.
_AUTHORIZED_SEGMENTS = 9


async def forward(
    http: web.BaseRequest,
    service: APIService,
    client: Client,
    *,
    connections: Connections,
    is_revocable: bool,
    failure: str,
) -> web.StreamResponse:
    """Pass the request on to the Service, and answer with its response.

    `client` calls the apiservers on behalf of the request's user. `is_revocable` says that the user can lose
    the permission while the request runs. It is then checked repeatedly, and the request ends once it is
    gone. `failure` says why the Service is not available, if that is known, and is otherwise "".
    """
    user = await check(client)
    _require_unambiguous(http.rel_url.raw_path)
    if failure:
        raise _not_available(service, failure)
    passing = _pass_on(http, service, user, connections)
    return await (run_with(passing, _while_allowed(client)) if is_revocable else passing)


def name_user(headers: CIMultiDict[str], service: APIService, user: UserInfo) -> None:
    """Add the headers that every request to the Service has."""
    reference = service.spec.service
    headers["Host"] = f"{server_name(reference.namespace, reference.name)}:{reference.port}"
    headers[USER_HEADER] = user.username
    if user.uid:
        headers[UID_HEADER] = user.uid
    headers.extend([(GROUP_HEADER, group) for group in user.groups])
    for extra in user.extra:
        headers.extend([(EXTRA_PREFIX + quote(extra.key, safe=""), value) for value in extra.values])


async def _pass_on(
    http: web.BaseRequest, service: APIService, user: UserInfo, connections: Connections
) -> web.StreamResponse:
    headers = forwarded_headers(http)
    name_user(headers, service, user)
    _, mark, query = http.raw_path.partition("?")
    head = request_head(http.method, f"{http.rel_url.raw_path}{mark}{query}", headers)

    async def on_response(_headers: CIMultiDict[str], _exchange: Exchange) -> bytes:
        # The response has begun, so lift the timeout. The body may be a watch.
        limit.reschedule(None)
        # `relay` wants back the part of the body that this function has read, which is nothing.
        return b""

    try:
        async with time_limit(None if wanted_upgrade(http) else _ANSWER_SECONDS) as limit:
            reference = service.spec.service
            ready = ready_endpoints(*await connections.look_up(reference), reference.port)
            endpoint = connections.client.rng.choice(ready)
            async with connections.open(service, endpoint) as exchange:
                return await relay(http, head, exchange, on_response)
    except (NotFoundError, RefusedError, UnavailableError) as error:
        raise _not_available(service, error.message) from error
    except TimeoutError:
        message = f"the APIService {service.metadata.name} has not answered within {_ANSWER_SECONDS:g} s"
        raise StatusError(504, "Timeout", message) from None


def _not_available(service: APIService, cause: str) -> StatusError:
    return unavailable(f"the APIService {service.metadata.name} is not available: {cause}")


async def _while_allowed(client: Client) -> NoReturn:
    while True:
        await asyncio.sleep(_CHECK_SECONDS)
        try:
            async with time_limit(_CHECK_LIMIT_SECONDS):
                await check(client)
        except TimeoutError:
            raise unavailable("no apiserver confirms that the request is still allowed") from None


def _require_unambiguous(raw_path: str) -> None:
    """Raise StatusError if the Service could read the path differently.

    Servers decode and normalize a path before they split it. The result must be the same request that the
    apiservers have authorized.
    """
    segments = raw_path.removesuffix("/").split("/")[1:]
    for index, raw in enumerate(segments):
        segment = unquote(raw)
        is_encoded_keyword = segment in _KEYWORDS and segment != raw
        is_unclear = not segment or "/" in segment or is_encoded_keyword
        is_dot_segment = ".." in segment.split("/") or segment == "."
        if is_dot_segment or (index < _AUTHORIZED_SEGMENTS and is_unclear):
            raise bad_request(f"the path cannot have the segment {raw[:100]!r}")
