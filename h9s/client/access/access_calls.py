"""Credentials of users, tokens, and questions about permissions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb import access_pb2, extensions_pb2
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls


class Access:
    """The calls about credentials and permissions.

    Any replica answers them.
    """

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def identify(self) -> access_pb2.UserInfo:
        """Return the user and groups that the apiservers authenticate this client as.

        Raises UnauthenticatedError, and ForbiddenError if the client calls on behalf of a user, as a gateway
        does, for a REST request that this user may not make.
        """
        return await self._calls.call_any(methods.IDENTIFY, access_pb2.IdentifyRequest())

    async def issue_certificate(
        self, user: str, request_pem: bytes, *, expiration_seconds: int = 0
    ) -> access_pb2.IssueCertificateResponse:
        """Return a certificate of an existing User for the key of a signing request (`h9s.pki.make_csr`).

        By default it is valid for a year. Raises NotFoundError and InvalidError.
        """
        request = access_pb2.IssueCertificateRequest(
            user=user, certificate_signing_request_pem=request_pem, expiration_seconds=expiration_seconds
        )
        return await self._calls.call_any(methods.ISSUE_CERTIFICATE, request)

    async def issue_front_proxy_certificate(self, request_pem: bytes) -> access_pb2.IssueCertificateResponse:
        """Return a front proxy certificate. Aggregated API servers trust its holder to name users.

        Only gateways may ask.
        """
        request = access_pb2.IssueFrontProxyCertificateRequest(certificate_signing_request_pem=request_pem)
        return await self._calls.call_any(methods.ISSUE_FRONT_PROXY_CERTIFICATE, request)

    async def create_token(
        self,
        name: str,
        namespace: str,
        *,
        audiences: Iterable[str] = (),
        expiration_seconds: int = 0,
        bound_object: access_pb2.BoundObject | None = None,
        timeout: float | None = None,
    ) -> access_pb2.CreateTokenResponse:
        """Return a token of a ServiceAccount, or of a User if the namespace is "".

        By default it is valid for the cluster's API and an hour. Raises NotFoundError, InvalidError, and
        ConflictError if the bound object has another uid.
        """
        request = access_pb2.CreateTokenRequest(
            namespace=namespace,
            name=name,
            audiences=audiences,
            expiration_seconds=expiration_seconds,
            bound_object=bound_object,
        )
        return await self._calls.call_any(methods.CREATE_TOKEN, request, timeout=timeout)

    async def review_token(self, token: str, audiences: Iterable[str] = ()) -> access_pb2.ReviewTokenResponse:
        """Return the user that the token belongs to, or why it is not valid."""
        request = access_pb2.ReviewTokenRequest(token=token, audiences=audiences)
        return await self._calls.call_any(methods.REVIEW_TOKEN, request)

    async def review_scrape(self, token: str, *, timeout: float) -> access_pb2.ReviewScrapeResponse:
        """Return whether the token's holder may read the metrics of this node. Only nodes may ask."""
        request = access_pb2.ReviewScrapeRequest(token=token)
        return await self._calls.call_any(methods.REVIEW_SCRAPE, request, timeout=timeout)

    async def issue_metrics_certificate(self, request_pem: bytes, *, timeout: float) -> bytes:
        """Return a server certificate for the address from which this node calls. Only nodes may ask."""
        request = access_pb2.IssueMetricsCertificateRequest(certificate_signing_request_pem=request_pem)
        answer = await self._calls.call_any(methods.ISSUE_METRICS_CERTIFICATE, request, timeout=timeout)
        return answer.certificate_pem

    async def token_keys(self) -> bytes:
        """Return the public keys that verify tokens, as a JSON Web Key Set."""
        return (await self._calls.call_any(methods.TOKEN_KEYS, access_pb2.TokenKeysRequest())).key_set_json

    async def review_access(
        self, access: access_pb2.RequestInfo, *, user: access_pb2.UserInfo | None = None, local: bool = False
    ) -> access_pb2.ReviewAccessResponse:
        """Return whether this client, or `user`, may make a request.

        Asking about `user` needs the permission to create subjectaccessreviews. With `local`, the permission
        to create localsubjectaccessreviews in the request's namespace is enough.
        """
        request = access_pb2.ReviewAccessRequest(access=access, user=user, local=local)
        return await self._calls.call_any(methods.REVIEW_ACCESS, request)

    async def review_rules(self, namespace: str) -> access_pb2.ReviewRulesResponse:
        """Return what this client may do in a namespace."""
        request = access_pb2.ReviewRulesRequest(namespace=namespace)
        return await self._calls.call_any(methods.REVIEW_RULES, request)

    async def discover(
        self, with_schemas: Iterable[str] = ()
    ) -> Sequence[extensions_pb2.CustomResourceDefinition]:
        """Return the definitions of all custom kinds.

        Only those named in `with_schemas` have their schemas. The call needs no permission.
        """
        request = access_pb2.DiscoverRequest(with_schemas=with_schemas)
        return (await self._calls.call_any(methods.DISCOVER, request)).definitions
