"""Describes who makes a request and what it asks for, so that the apiservers can check both.

The result is a Delegation, which the gateway sends with each call for the request. It names the user by
certificate or token, and its RequestInfo has the verb and the resource.
"""

from __future__ import annotations

import base64
import re
from urllib.parse import unquote

import orjson
from aiohttp import web

from h9s._pb.access_pb2 import Delegation, RequestInfo, UserInfo
from h9s.api.access.tokens import ISSUER, MAX_TOKEN_BYTES
from h9s.client import Client
from h9s.gateway.negotiation import JSON
from h9s.gateway.request import split_path
from h9s.gateway.resources import OWN_RESOURCES, RESOURCES, Resource
from h9s.gateway.status import StatusError, bad_request, unknown_path
from h9s.gateway.streams.protocol_switches import TOKEN_PROTOCOL
from h9s.pki import ROLE_ADMIN, ROLE_USER, Identity

_CONFIGURATION_PATH, _KEYS_PATH = "/.well-known/openid-configuration", "/openid/v1/jwks"
#: The paths from which other systems get the keys to verify the cluster's tokens.
ISSUER_PATHS = (_CONFIGURATION_PATH, _KEYS_PATH)

_VERBS = {
    "GET": "get",
    "HEAD": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
_COLLECTION_VERBS = {**_VERBS, "GET": "list", "HEAD": "list", "DELETE": "deletecollection"}
#: These subresources are always authorized as `create`. WebSockets ask for them with GET, but the permission
#: to read pods must not be enough to run commands in them.
_CONNECTIONS = frozenset({"exec", "attach", "portforward"})
#: These are authorized as the resources of metrics.k8s.io that `kubectl top` reads.
_MEASURED = {("h9s.io", "podusages"): "pods", ("h9s.io", "nodeusages"): "nodes"}
_SELECTED_NAME = re.compile(r"(?:^|,)metadata\.name==?([^,]+)")
_EXTRA_HEADER = "impersonate-extra-"
#: A Delegation must fit into the 8 KiB of a call's metadata.
_MAX_DELEGATION_BYTES = 5600
#: The fields of a RequestInfo are cut to this length. No object has a name that long.
_MAX_FIELD_LENGTH = 512
_MAX_AGENT_LENGTH = 200


def delegation_of(http: web.BaseRequest, holder: Identity | None) -> Delegation:
    """Return the request's user, with its RequestInfo. `holder` is the owner of the client's certificate,
    which has priority over a token, as in Kubernetes. Raises StatusError.

    `OWN_RESOURCES` are those that the gateway's `own_api` serves, such as diagnoses. For these, the result
    has no RequestInfo, so the apiservers check each call as they check howbectl's.
    """
    if holder is None:
        delegation = Delegation(token=bearer_token(http))
    else:
        delegation = Delegation(name=holder.name, role=holder.role, uid=holder.uid)
        if holder.validity is not None:
            delegation.expires_at_seconds = int(holder.validity.expires_at)
    # One search in the joined names tells whether any header begins with "Impersonate-".
    if "\nimpersonate-" in "\n".join(("", *http.headers)).lower():
        delegation.impersonate.CopyFrom(_impersonated(http))
    describe(delegation.request, http)
    info = delegation.request
    if measured := _MEASURED.get((info.api_group, info.resource)):
        info.api_group, info.api_version, info.resource = "metrics.k8s.io", "v1beta1", measured
    elif _built_in_resource(info) in OWN_RESOURCES:
        delegation.source_address = info.source_address
        delegation.ClearField("request")
    if delegation.ByteSize() > _MAX_DELEGATION_BYTES:
        message = f"token, path and impersonation have more than {_MAX_DELEGATION_BYTES} bytes together"
        raise StatusError(431, "RequestEntityTooLarge", message)
    return delegation


def has_fixed_role(delegation: Delegation) -> bool:
    """Return whether the certificate alone decides what the request may do: nothing can revoke it."""
    # Without a role, the request has a token. Tokens and the permissions of users can be revoked.
    return delegation.role not in ("", ROLE_USER) and not delegation.HasField("impersonate")


def needs_check(delegation: Delegation) -> bool:
    """Return whether an apiserver must accept the request before the gateway reads its body or answers by
    itself.

    That is not needed for the fixed roles, nor for a plain read, whose calls are checked anyway.
    """
    if has_fixed_role(delegation):
        # A delegation without RequestInfo is for `OWN_RESOURCES`. Their handlers may answer without any call,
        # and then nothing else would refuse a certificate such as a node's.
        return delegation.role != ROLE_ADMIN and not delegation.HasField("request")
    info = delegation.request
    resource = _built_in_resource(info)
    is_stored = resource is not None and resource.stored is not None
    is_plain_read = info.verb in ("get", "list") and not info.subresource and is_stored
    return not is_plain_read


async def check(client: Client) -> UserInfo:
    """Return the user of a delegated client. Raises H9sError or StatusError unless it may make its
    request."""
    return await client.access.identify()


async def serve_issuer(http: web.BaseRequest, client: Client) -> web.StreamResponse:
    """Answer a request for one of `ISSUER_PATHS`."""
    if http.method not in ("GET", "HEAD"):
        raise StatusError(405, "MethodNotAllowed", f"{http.path} can only be read", {})
    if http.path.removesuffix("/") == _KEYS_PATH:
        return web.Response(body=await client.access.token_keys(), content_type="application/jwk-set+json")
    configuration = {
        "issuer": ISSUER,
        "jwks_uri": f"https://{_text(http.host)}{_KEYS_PATH}",
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["ES256"],
    }
    return web.Response(body=orjson.dumps(configuration), content_type=JSON)


def _built_in_resource(info: RequestInfo) -> Resource | None:
    return RESOURCES.get((f"{info.api_group}/{info.api_version}".removeprefix("/"), info.resource))


def bearer_token(http: web.BaseRequest) -> str:
    """Return the request's token, not yet verified. Raises StatusError if it has none."""
    scheme, _, token = http.headers.get("Authorization", "").strip().partition(" ")
    token = token.strip() if scheme.lower() == "bearer" else _websocket_token(http)
    if not token:
        raise _unauthorized("the request has neither a valid client certificate nor a bearer token")
    if len(token) > MAX_TOKEN_BYTES:
        raise _unauthorized(f"the token is longer than {MAX_TOKEN_BYTES} bytes")
    if not token.isascii():
        raise _unauthorized("the token is malformed: copy it whole")
    return token


def _websocket_token(http: web.BaseRequest) -> str:
    """Return the token of a WebSocket request, or "". Browsers cannot set headers for a WebSocket, so they
    send the token as the name of a protocol."""
    for line in http.headers.getall("Sec-WebSocket-Protocol", ()):
        if TOKEN_PROTOCOL in line:
            encoded = line.partition(TOKEN_PROTOCOL)[2].partition(",")[0].strip()
            try:
                return base64.b64decode(encoded + "=" * (-len(encoded) % 4), b"-_", validate=True).decode()
            except ValueError:
                raise _unauthorized("the token in Sec-WebSocket-Protocol is not base64url") from None
    return ""


def _unauthorized(message: str) -> StatusError:
    return StatusError(401, "Unauthorized", message)


def _impersonated(http: web.BaseRequest) -> UserInfo:
    user = UserInfo()
    extra: dict[str, list[str]] = {}
    for header, value in http.headers.items():
        name = header.lower()
        if not name.startswith("impersonate-"):
            continue
        if _text(value) != value:
            raise bad_request(f"the header {header} is not UTF-8")
        if name == "impersonate-user":
            user.username = user.username or value
        elif name == "impersonate-uid":
            user.uid = user.uid or value
        elif name == "impersonate-group":
            user.groups.append(value)
        elif name.startswith(_EXTRA_HEADER):
            extra.setdefault(unquote(_text(name.removeprefix(_EXTRA_HEADER))), []).append(value)
        else:
            # To ignore it could run the request with more rights than the client asked for.
            raise bad_request(f"the header {header} is unknown")
    if not user.username:
        raise bad_request("impersonation needs the header Impersonate-User")
    for key, values in extra.items():
        user.extra.add(key=key, values=values)
    return user


def describe(info: RequestInfo, http: web.BaseRequest) -> None:
    """Fill in what the request asks for. It depends only on method and URL, whether or not they exist."""
    method = http.method
    info.source_address = http.remote or ""
    info.user_agent = _text(http.headers.get("User-Agent", "")[:_MAX_AGENT_LENGTH])
    path = split_path(http.rel_url.raw_path)
    if path is None:
        info.verb = method.lower()
        info.path = _field(http.rel_url.raw_path)
        return
    group, _, version = path.api_version.rpartition("/")
    resource, name, subresource = [*path.below, "", "", ""][:3]
    if not resource or (subresource and not name):
        raise unknown_path()
    info.api_group = _field(group)
    info.api_version = _field(version)
    info.resource = _field(resource)
    info.namespace = _field(path.namespace)
    info.name = _field(name)
    info.subresource = _field(subresource)
    info.verb = (_VERBS if name else _COLLECTION_VERBS).get(method, method.lower())
    if subresource in _CONNECTIONS and (group, resource) == ("", "pods"):
        info.verb = "create"
    elif path.watch and method == "GET":
        info.verb = "watch"
    elif info.verb == "list" and http.query.get("watch", "false").lower() not in ("false", "0"):
        info.verb = "watch" if method == "GET" else "list"
    if not name and info.verb in ("list", "watch"):
        # Take the name from the selector, so that a rule with resourceNames lets a client follow one object.
        selector = http.query.get("fieldSelector", "")
        if "\\" not in selector and (selected := _SELECTED_NAME.search(selector)):
            info.name = _text(selected[1][:_MAX_FIELD_LENGTH])


def _field(raw: str) -> str:
    raw = raw[:_MAX_FIELD_LENGTH]
    return raw if raw.isascii() and "%" not in raw else _text(unquote(raw))


def _text(text: str) -> str:
    """Return the text with what is not valid UTF-8 replaced. Headers and URLs need not be UTF-8, but the
    fields of messages must."""
    return text if text.isascii() else text.encode(errors="replace").decode()
