"""The remote procedures of the API, and the interface `Transport` that sends them.

The rest of the client (leader discovery, retries, watches, batching) uses only `Transport`, so tests run it
on an in-memory network and virtual time.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from google.protobuf.message import Message

from h9s._pb import (
    access_pb2,
    api_pb2,
    cluster_pb2,
    docker_view_pb2,
    extensions_pb2,
    history_pb2,
    host_folders_pb2,
    images_pb2,
    network_pb2,
    plans_pb2,
    saved_logs_pb2,
)
from h9s.errors import UnavailableError

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)
Q_contra = TypeVar("Q_contra", bound=Message, contravariant=True)
R_co = TypeVar("R_co", bound=Message, covariant=True)


@dataclass(frozen=True)
class Method(Generic[Q, R]):
    """One remote procedure: its path on the wire and its two message types."""

    path: str
    request: type[Q]
    response: type[R]

    @property
    def name(self) -> str:
        """The last part of the path, for messages and metrics."""
        return self.path.rpartition("/")[2]


def _rpc(request: type[Q], response: type[R], *, name: str = "") -> Method[Q, R]:
    """Return the procedure that takes this type of request, from the proto file that declares the type.

    If several procedures take the same type, `name` says which one is meant.
    """
    services = request.DESCRIPTOR.file.services_by_name.values()
    declared = (each for service in services for each in service.methods if name in ("", each.name))
    (procedure,) = (each for each in declared if each.input_type == request.DESCRIPTOR)
    return Method(f"/{procedure.containing_service.full_name}/{procedure.name}", request, response)


GET = _rpc(api_pb2.GetRequest, api_pb2.GetResponse)
LIST = _rpc(api_pb2.ListRequest, api_pb2.ListResponse)
WATCH = _rpc(api_pb2.WatchRequest, api_pb2.WatchResponse)
COMMIT = _rpc(api_pb2.CommitRequest, api_pb2.CommitResponse)
COMMIT_STREAM = _rpc(api_pb2.CommitStreamRequest, api_pb2.CommitStreamResponse)
CONVERT = _rpc(extensions_pb2.ConvertRequest, extensions_pb2.ConvertResponse)
HEARTBEAT = _rpc(api_pb2.HeartbeatRequest, api_pb2.HeartbeatResponse, name="Heartbeat")
HEARTBEAT_STREAM = _rpc(api_pb2.HeartbeatRequest, api_pb2.HeartbeatResponse, name="HeartbeatStream")
REPORT_HEARTBEATS = _rpc(api_pb2.HeartbeatReport, api_pb2.HeartbeatReportResponse)
REPORT_PATHS = _rpc(api_pb2.PathReport, api_pb2.PathReportResponse)
LOGS = _rpc(api_pb2.LogsRequest, api_pb2.LogsResponse)
FIND_SAVED_LOGS = _rpc(saved_logs_pb2.FindSavedLogsRequest, saved_logs_pb2.FindSavedLogsResponse)
READ_SAVED_LOG = _rpc(saved_logs_pb2.ReadSavedLogRequest, saved_logs_pb2.ReadSavedLogResponse)
EXEC = _rpc(api_pb2.ExecRequest, api_pb2.ExecResponse, name="Exec")
ATTACH = _rpc(api_pb2.ExecRequest, api_pb2.ExecResponse, name="Attach")
PORT_FORWARD = _rpc(api_pb2.PortForwardRequest, api_pb2.PortForwardResponse)
INSPECT_NODE = _rpc(api_pb2.InspectNodeRequest, api_pb2.InspectNodeResponse)
USAGE = _rpc(api_pb2.UsageRequest, api_pb2.UsageResponse)
USAGE_HISTORY = _rpc(api_pb2.UsageHistoryRequest, api_pb2.UsageHistoryResponse)
UPLOAD_IMAGE = _rpc(images_pb2.UploadImageRequest, images_pb2.UploadImageResponse)
EVICT = _rpc(api_pb2.EvictRequest, api_pb2.EvictResponse)
#: A proxy streams its reports in this call. The server answers once, at the end.
REPORT = _rpc(network_pb2.ProxyReport, network_pb2.ProxyReportResponse)
AWAIT_WITHDRAWAL = _rpc(network_pb2.AwaitWithdrawalRequest, network_pb2.AwaitWithdrawalResponse)
RESOLVE = _rpc(history_pb2.ResolveRequest, history_pb2.ResolveResponse)
REVISIONS = _rpc(history_pb2.RevisionsRequest, history_pb2.RevisionsResponse)
DIFF = _rpc(history_pb2.DiffRequest, history_pb2.DiffResponse)
PLAN = _rpc(plans_pb2.PlanRequest, plans_pb2.PlanResponse)
FIND_FOLDERS = _rpc(host_folders_pb2.FindFoldersRequest, host_folders_pb2.FindFoldersResponse)
FIND_IN_DOCKER = _rpc(
    host_folders_pb2.FindInDockerRequest, host_folders_pb2.FindInDockerResponse, name="FindInDocker"
)
FIND_PROXIES = _rpc(docker_view_pb2.FindProxiesRequest, docker_view_pb2.FindProxiesResponse)
READ_DOCKER_VIEW = _rpc(docker_view_pb2.ReadDockerViewRequest, docker_view_pb2.DockerView)
STATUS = _rpc(cluster_pb2.ClusterStatusRequest, cluster_pb2.ClusterStatusResponse)
CREATE_JOIN_TOKEN = _rpc(cluster_pb2.CreateJoinTokenRequest, cluster_pb2.CreateJoinTokenResponse)
ADD_REPLICA = _rpc(cluster_pb2.AddReplicaRequest, cluster_pb2.MembersResponse)
PROMOTE_REPLICA = _rpc(cluster_pb2.PromoteReplicaRequest, cluster_pb2.MembersResponse)
ANNOUNCE_REPLICA = _rpc(cluster_pb2.AnnounceReplicaRequest, cluster_pb2.MembersResponse)
REMOVE_REPLICA = _rpc(cluster_pb2.RemoveReplicaRequest, cluster_pb2.MembersResponse)
TRANSFER_LEADERSHIP = _rpc(cluster_pb2.TransferLeadershipRequest, cluster_pb2.TransferLeadershipResponse)
AUTHORIZE_KILL = _rpc(cluster_pb2.AuthorizeKillRequest, cluster_pb2.AuthorizeKillResponse)
RENEW_CERTIFICATE = _rpc(cluster_pb2.RenewCertificateRequest, cluster_pb2.RenewCertificateResponse)
CERTIFICATES = _rpc(cluster_pb2.CertificatesRequest, cluster_pb2.CertificatesResponse)
KEEP_ALIVE = _rpc(cluster_pb2.KeepAliveRequest, cluster_pb2.KeepAliveResponse)
ANNOUNCE_GATEWAY = _rpc(cluster_pb2.AnnounceGatewayRequest, cluster_pb2.AnnounceGatewayResponse)
REVIEW_SELF = _rpc(cluster_pb2.ReviewSelfRequest, cluster_pb2.ReviewSelfResponse)
BACKUP = _rpc(cluster_pb2.BackupRequest, cluster_pb2.BackupChunk)
INTRODUCE = _rpc(cluster_pb2.IntroduceRequest, cluster_pb2.IntroduceResponse)
JOIN = _rpc(cluster_pb2.JoinRequest, cluster_pb2.JoinResponse)
JOIN_SERVER = _rpc(cluster_pb2.JoinServerRequest, cluster_pb2.JoinServerResponse)
IDENTIFY = _rpc(access_pb2.IdentifyRequest, access_pb2.UserInfo)
ISSUE_CERTIFICATE = _rpc(access_pb2.IssueCertificateRequest, access_pb2.IssueCertificateResponse)
ISSUE_FRONT_PROXY_CERTIFICATE = _rpc(
    access_pb2.IssueFrontProxyCertificateRequest, access_pb2.IssueCertificateResponse
)
CREATE_TOKEN = _rpc(access_pb2.CreateTokenRequest, access_pb2.CreateTokenResponse)
REVIEW_TOKEN = _rpc(access_pb2.ReviewTokenRequest, access_pb2.ReviewTokenResponse)
REVIEW_SCRAPE = _rpc(access_pb2.ReviewScrapeRequest, access_pb2.ReviewScrapeResponse)
ISSUE_METRICS_CERTIFICATE = _rpc(
    access_pb2.IssueMetricsCertificateRequest, access_pb2.IssueCertificateResponse
)
TOKEN_KEYS = _rpc(access_pb2.TokenKeysRequest, access_pb2.TokenKeysResponse)
REVIEW_ACCESS = _rpc(access_pb2.ReviewAccessRequest, access_pb2.ReviewAccessResponse)
REVIEW_RULES = _rpc(access_pb2.ReviewRulesRequest, access_pb2.ReviewRulesResponse)
DISCOVER = _rpc(access_pb2.DiscoverRequest, access_pb2.DiscoverResponse)
CREATE_SIGN_IN_LINK = _rpc(access_pb2.CreateSignInLinkRequest, access_pb2.CreateSignInLinkResponse)
SIGN_IN = _rpc(access_pb2.SignInRequest, access_pb2.SignInResponse)
SIGN_OUT = _rpc(access_pb2.SignOutRequest, access_pb2.SignOutResponse)
TRY_PROVIDER = _rpc(access_pb2.TryProviderRequest, access_pb2.TryProviderResponse)
ASK_PROVIDER = _rpc(access_pb2.AskProviderRequest, access_pb2.AskProviderResponse)

#: The key of a serialized Delegation in a call's metadata.
DELEGATION_KEY = "h9s-delegation-bin"


class NotConnectedError(UnavailableError):
    """There is no connection to the server. The request was not sent, so it did nothing."""


class ClientClosedError(NotConnectedError):
    """This client is closed: the request was not sent."""


class UntrustedServerError(NotConnectedError):
    """The server has no valid certificate of this cluster. The request was not sent."""


class RefusedCertificateError(UntrustedServerError):
    """The server does not accept this client's certificate, for a known reason. The request was not sent."""


class Duplex(Protocol[Q_contra, R_co]):
    """A stream in both directions. One task may write while another reads."""

    async def write(self, request: Q_contra) -> None:
        """Send one message, and return when the transport is ready for the next. Raises H9sError."""
        ...

    async def done_writing(self) -> None:
        """End this side's messages."""
        ...

    async def read(self) -> R_co | None:
        """Return the next message; None after the last one. Raises H9sError."""
        ...

    def cancel(self) -> None:
        """Cancel the stream; does nothing if it has ended."""
        ...


class Transport(Protocol):
    """The means to send calls to servers, which are given by their address ("host:port").

    Its methods raise only subclasses of H9sError: the server's own error, NotConnectedError if the request
    was not sent, UnavailableError if the connection broke, and TimeoutExpiredError.
    """

    async def unary(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        """Send one request, and return its answer within `timeout` seconds."""
        ...

    def stream(self, server: str, method: Method[Q, R], request: Q) -> AsyncGenerator[R, None]:
        """Send one request, and yield its answers. Closing the generator cancels the call."""
        ...

    def duplex(self, server: str, method: Method[Q, R]) -> Duplex[Q, R]:
        """Open a call with many requests and many answers."""
        ...

    async def close(self) -> None:
        """Close all connections; calls in progress fail with UnavailableError."""
        ...


class CallObserver:
    """An observer that is told the outcome of every call.

    This base class ignores it, which suits programs that end before anybody could read their metrics.
    """

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        """Note that a call has ended, with all its attempts. The outcome is `OK` or an error's reason."""

    def retried(self, method: str, reason: str) -> None:
        """Note that an attempt has failed, and that another follows."""

    def redirected(self) -> None:
        """Note that an answer has named another server as the leader."""

    def reconnected(self, method: str) -> None:
        """Note that a stream was opened again, on the same server or another."""
