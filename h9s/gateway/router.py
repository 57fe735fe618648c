"""Finds the handler of each request, and turns every error into a Status.

`Router.handle` first refuses cross-origin requests, and serves what needs no credentials: health checks, the
version and the web page. Any other request gets a client that acts for its user. It then goes to an
aggregated API, to discovery, or to the handler of its resource and verb.

A long list is sent while its later pages are still read. If one of them fails, the gateway breaks the
connection, so that no client takes a part for the whole.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from aiohttp import web

from h9s.client import Client
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.gateway import authentication, health, own_api, resource_metrics, reviews, scrape_targets, streams
from h9s.gateway.aggregation import Aggregator
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.discovery import Discovery
from h9s.gateway.objects import absent
from h9s.gateway.objects.cache import SerializationCache
from h9s.gateway.objects.deletions import Deletions
from h9s.gateway.objects.endpoint_watchers import EndpointWatchers
from h9s.gateway.objects.reads import Reads
from h9s.gateway.objects.watches import watch
from h9s.gateway.objects.writes import Writes
from h9s.gateway.origins import require_same_origin
from h9s.gateway.own_api.raft import checks_user_itself
from h9s.gateway.request import ApiRequest, ResourcePath, custom_resource_in, parse_path
from h9s.gateway.responses import add_warnings
from h9s.gateway.status import StatusError, bad_request, status_of, status_response, timed_out, unknown_path
from h9s.gateway.web import Page, is_for_page
from h9s.pki import Identity
from h9s.programs.worker_processes import WorkerProcesses

logger = logging.getLogger(__name__)

Handler = Callable[[ApiRequest], Awaitable[web.StreamResponse]]

#: The longest time for a request that is no watch and no stream, as in Kubernetes.
_REQUEST_SECONDS = 60.0
_OBJECT_VERBS = {"GET": "get", "HEAD": "get", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_SUBRESOURCE_VERBS = {**_OBJECT_VERBS, "POST": "create"}
_COLLECTION_VERBS = {"GET": "list", "HEAD": "list", "POST": "create", "DELETE": "deletecollection"}
_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
_DURATION = re.compile(rf"([0-9]{{1,19}}(?:\.[0-9]{{1,19}})?)({'|'.join(_UNITS)})")
#: How long an idle worker process is kept. The web page checks a text after each pause in typing, and a new
#: worker takes a second to start.
_WORKER_IDLE_SECONDS = 60.0


class Router:
    """The REST API. `client` has the gateway's own identity.

    `kill_command` kills and restarts the replica whose name is appended to it. Only a local cluster has one.
    """

    def __init__(self, client: Client, *, clock: Clock, kill_command: Sequence[str] = ()) -> None:
        self._client, self._clock = client, clock
        self._page = Page(client)
        cache = SerializationCache()
        self._definitions = Definitions(client, on_outdated=cache.forget)
        #: The owner of the router must run the aggregator.
        self.aggregator = Aggregator(client)
        #: The namespaces in which clients watch endpoints. The owner of the router tells the leader.
        self.watchers = EndpointWatchers()
        #: These workers read the texts of submissions. The owner of the router must close them.
        self.workers = WorkerProcesses(idle_seconds=_WORKER_IDLE_SECONDS)
        self._discovery = Discovery(self._definitions, remote_versions=self.aggregator.remote_versions)
        reads = Reads(cache, clock=clock)
        writes = Writes(cache, clock=clock)
        deletions = Deletions(cache, clock=clock)
        self._by_verb: dict[str, Handler] = {
            "get": reads.get,
            "list": reads.list,
            "watch": partial(
                watch, cache=cache, definitions=self._definitions, watchers=self.watchers, clock=clock
            ),
            "create": writes.create,
            "update": writes.update,
            "patch": writes.patch,
            "delete": deletions.delete,
            "deletecollection": deletions.delete_collection,
        }
        #: For kinds that are not stored.
        self._by_kind: dict[str, Handler] = {
            "Binding": writes.bind,
            "Eviction": deletions.evict,
            "NodeMetrics": resource_metrics.serve,
            "PodMetrics": resource_metrics.serve,
            **dict.fromkeys(reviews.KINDS, reviews.review),
            **own_api.handlers(
                client, cache, self._definitions, self.workers, clock=clock, kill_command=kill_command
            ),
        }

    async def handle(self, http: web.BaseRequest, user: Identity | None) -> web.StreamResponse:
        """Answer a request. `user` is the owner of its verified client certificate, if it has one."""
        request = None
        try:
            # The page's files are public. Its sandboxed terminal loads them without having an origin.
            if not (is_for_page(http) and http.method in ("GET", "HEAD")):
                require_same_origin(http, has_certificate=user is not None)
            if _first_segment(http) in (*health.CHECKS, "version"):
                return await self._serve_other(http)
            if is_for_page(http):
                return await self._page.serve(http)
            delegation = authentication.delegation_of(http, user)
            if service := await self.aggregator.find(http.rel_url.raw_path):
                return await self.aggregator.serve(http, service, delegation)
            client = self._client.delegated(delegation)
            if authentication.needs_check(delegation) and not checks_user_itself(http):
                await authentication.check(client)
            if http.path.removesuffix("/") in authentication.ISSUER_PATHS:
                return await authentication.serve_issuer(http, client)
            if http.path.removesuffix("/") == health.METRICS_PATH:
                return await health.serve_metrics(http, client)
            path = await self._parse_path(http.rel_url.raw_path)
            if path is None:
                return await self._serve_other(http)
            request = _request(http, client, path)
            return await self._serve_resource(request, _verb(request, watch=path.watch))
        except StatusError as error:
            status = error
        except H9sError as error:
            status = status_of(error, request.resource, request.name) if request else status_of(error)
        except web.HTTPBadRequest as error:
            status = bad_request(error.text or error.reason)
        except ConnectionError as error:
            status = bad_request(f"the connection broke: {error}")
        except Exception as error:
            logger.exception("%s %s failed", http.method, http.rel_url.raw_path)
            message = f"the request failed inside the gateway: {type(error).__name__}; its log says more"
            status = StatusError(500, "InternalError", message)
        if http.writer.output_size and http.transport is not None:
            # The response has begun. Only a broken connection tells the client that it is incomplete.
            logger.debug("%s %s was cut off: %s", http.method, http.rel_url.raw_path, status.message)
            http.transport.abort()
        response = status_response(status)
        add_warnings(response, request.warnings if request else ())
        # The rest of the body is not read, so the connection cannot take another request.
        if not http.content.is_eof():
            response.force_close()
        return response

    async def _parse_path(self, raw_path: str) -> ResourcePath | None:
        named = custom_resource_in(raw_path)
        return parse_path(raw_path, await self._definitions.resource(*named) if named else None)

    async def _serve_other(self, http: web.BaseRequest) -> web.StreamResponse:
        if _first_segment(http) in health.CHECKS:
            return await health.serve(http, self._client)
        response = await self._discovery.serve(http)
        if response is None:
            raise unknown_path()
        return response

    async def _serve_resource(self, request: ApiRequest, verb: str) -> web.StreamResponse:
        resource = request.resource
        # `absence` is set for a resource that never has any objects in h9s.
        if resource.absence:
            return await absent.serve(request, verb, clock=self._clock)
        addressed = resource.subresources.get(request.subresource, resource)
        spans_namespaces = resource.namespaced and not request.namespace
        is_allowed = verb in addressed.verbs and (not spans_namespaces or verb in ("list", "watch"))
        # A proxy passes on every method, also those that have no verb.
        if not is_allowed and request.subresource != "proxy":
            message = f"the server does not allow the method {request.http.method} on the requested resource"
            raise StatusError(405, "MethodNotAllowed", message, {})
        if stream := streams.HANDLERS.get((resource.plural, request.subresource)):
            return await stream(request)
        if resource.deprecation_warning:
            request.warnings.append(resource.deprecation_warning)
        # A custom kind may have the name of one of these kinds, so it always gets the handler of its verb.
        handler = self._by_kind.get(addressed.kind if resource.built_in_kind else "") or self._by_verb[verb]
        if scrape_targets.is_asked_for(request, verb):
            handler = scrape_targets.serve
        if verb == "watch":
            return await handler(request)
        seconds = _timeout(request.query.get("timeout", ""))
        try:
            async with time_limit(seconds) as request.time_limit:
                return await handler(request)
        except TimeoutError:
            message = f"the request did not complete within {seconds:g} s"
            if request.timeout_advice:
                raise timed_out(f"{message}. {request.timeout_advice}") from None
            raise StatusError(504, "Timeout", message) from None


def _first_segment(http: web.BaseRequest) -> str:
    return http.path.strip("/").partition("/")[0]


def _request(http: web.BaseRequest, client: Client, path: ResourcePath) -> ApiRequest:
    return ApiRequest(
        http=http,
        client=client,
        resource=path.resource,
        namespace=path.namespace,
        name=path.name,
        subresource=path.subresource,
        rest=path.rest,
    )


def _verb(request: ApiRequest, *, watch: bool) -> str:
    """Return Kubernetes' verb for the request; "" if there is none."""
    method = request.http.method
    is_list = method == "GET" and not request.name
    is_watch_of_list = is_list and (request.flag("watch") or request.resource.verbs == ("watch",))
    if watch or is_watch_of_list:
        return "watch" if method == "GET" else ""
    if request.subresource:
        return _SUBRESOURCE_VERBS.get(method, "")
    return (_OBJECT_VERBS if request.name else _COLLECTION_VERBS).get(method, "")


def _timeout(text: str) -> float:
    """Return the seconds that a request may take, by its parameter `timeout`, such as `1m30s`."""
    if not text:
        return _REQUEST_SECONDS
    # The text is valid if nothing is left after removing all parts such as `30s`.
    if text != "0" and _DURATION.sub("", text):
        raise bad_request(f"the parameter timeout must be a duration such as 30s, not {text!r}")
    seconds = sum(float(number) * _UNITS[unit] for number, unit in _DURATION.findall(text))
    return min(seconds or _REQUEST_SECONDS, _REQUEST_SECONDS)
