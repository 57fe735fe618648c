"""The remote procedures of the API, and the interface `Transport` that sends them.

The rest of the client (leader discovery, retries, watches, batching) uses only `Transport`, so tests run it
on an in-memory network and virtual time.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from google.protobuf.message import Message

from h9s._pb import access_pb2, api_pb2, cluster_pb2, extensions_pb2, history_pb2, images_pb2, network_pb2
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


GET = Method("/h9s.v1.Objects/Get", api_pb2.GetRequest, api_pb2.GetResponse)
LIST = Method("/h9s.v1.Objects/List", api_pb2.ListRequest, api_pb2.ListResponse)
WATCH = Method("/h9s.v1.Objects/Watch", api_pb2.WatchRequest, api_pb2.WatchResponse)
COMMIT = Method("/h9s.v1.Objects/Commit", api_pb2.CommitRequest, api_pb2.CommitResponse)
COMMIT_STREAM = Method(
    "/h9s.v1.Objects/CommitStream", api_pb2.CommitStreamRequest, api_pb2.CommitStreamResponse
)
CONVERT = Method(
    "/h9s.v1.CustomResources/Convert", extensions_pb2.ConvertRequest, extensions_pb2.ConvertResponse
)
HEARTBEAT = Method("/h9s.v1.Nodes/Heartbeat", api_pb2.HeartbeatRequest, api_pb2.HeartbeatResponse)
HEARTBEAT_STREAM = Method(
    "/h9s.v1.Nodes/HeartbeatStream", api_pb2.HeartbeatRequest, api_pb2.HeartbeatResponse
)
REPORT_HEARTBEATS = Method(
    "/h9s.v1.Nodes/ReportHeartbeats", api_pb2.HeartbeatReport, api_pb2.HeartbeatReportResponse
)
LOGS = Method("/h9s.v1.Pods/Logs", api_pb2.LogsRequest, api_pb2.LogsResponse)
EXEC = Method("/h9s.v1.Pods/Exec", api_pb2.ExecRequest, api_pb2.ExecResponse)
ATTACH = Method("/h9s.v1.Pods/Attach", api_pb2.ExecRequest, api_pb2.ExecResponse)
PORT_FORWARD = Method("/h9s.v1.Pods/PortForward", api_pb2.PortForwardRequest, api_pb2.PortForwardResponse)
INSPECT_NODE = Method("/h9s.v1.Pods/InspectNode", api_pb2.InspectNodeRequest, api_pb2.InspectNodeResponse)
USAGE = Method("/h9s.v1.Metrics/Usage", api_pb2.UsageRequest, api_pb2.UsageResponse)
USAGE_HISTORY = Method(
    "/h9s.v1.Metrics/UsageHistory", api_pb2.UsageHistoryRequest, api_pb2.UsageHistoryResponse
)
UPLOAD_IMAGE = Method(
    "/h9s.v1.Images/UploadImage", images_pb2.UploadImageRequest, images_pb2.UploadImageResponse
)
EVICT = Method("/h9s.v1.Evictions/Evict", api_pb2.EvictRequest, api_pb2.EvictResponse)
#: The server answers once, at the end.
REPORT = Method("/h9s.v1.Proxies/Report", network_pb2.ProxyReport, network_pb2.ProxyReportResponse)
AWAIT_WITHDRAWAL = Method(
    "/h9s.v1.Proxies/AwaitWithdrawal",
    network_pb2.AwaitWithdrawalRequest,
    network_pb2.AwaitWithdrawalResponse,
)
RESOLVE = Method("/h9s.v1.History/Resolve", history_pb2.ResolveRequest, history_pb2.ResolveResponse)
REVISIONS = Method("/h9s.v1.History/Revisions", history_pb2.RevisionsRequest, history_pb2.RevisionsResponse)
DIFF = Method("/h9s.v1.History/Diff", history_pb2.DiffRequest, history_pb2.DiffResponse)
STATUS = Method("/h9s.v1.Cluster/Status", cluster_pb2.ClusterStatusRequest, cluster_pb2.ClusterStatusResponse)
CREATE_JOIN_TOKEN = Method(
    "/h9s.v1.Cluster/CreateJoinToken",
    cluster_pb2.CreateJoinTokenRequest,
    cluster_pb2.CreateJoinTokenResponse,
)
ADD_REPLICA = Method("/h9s.v1.Members/AddReplica", cluster_pb2.AddReplicaRequest, cluster_pb2.MembersResponse)
PROMOTE_REPLICA = Method(
    "/h9s.v1.Members/PromoteReplica", cluster_pb2.PromoteReplicaRequest, cluster_pb2.MembersResponse
)
REMOVE_REPLICA = Method(
    "/h9s.v1.Members/RemoveReplica", cluster_pb2.RemoveReplicaRequest, cluster_pb2.MembersResponse
)
TRANSFER_LEADERSHIP = Method(
    "/h9s.v1.Members/TransferLeadership",
    cluster_pb2.TransferLeadershipRequest,
    cluster_pb2.TransferLeadershipResponse,
)
AUTHORIZE_KILL = Method(
    "/h9s.v1.Members/AuthorizeKill", cluster_pb2.AuthorizeKillRequest, cluster_pb2.AuthorizeKillResponse
)
RENEW_CERTIFICATE = Method(
    "/h9s.v1.Cluster/RenewCertificate",
    cluster_pb2.RenewCertificateRequest,
    cluster_pb2.RenewCertificateResponse,
)
CERTIFICATES = Method(
    "/h9s.v1.Cluster/Certificates", cluster_pb2.CertificatesRequest, cluster_pb2.CertificatesResponse
)
ANNOUNCE_GATEWAY = Method(
    "/h9s.v1.Cluster/AnnounceGateway", cluster_pb2.AnnounceGatewayRequest, cluster_pb2.AnnounceGatewayResponse
)
REVIEW_SELF = Method(
    "/h9s.v1.Cluster/ReviewSelf", cluster_pb2.ReviewSelfRequest, cluster_pb2.ReviewSelfResponse
)
BACKUP = Method("/h9s.v1.Cluster/Backup", cluster_pb2.BackupRequest, cluster_pb2.BackupChunk)
INTRODUCE = Method("/h9s.v1.Join/Introduce", cluster_pb2.IntroduceRequest, cluster_pb2.IntroduceResponse)
JOIN = Method("/h9s.v1.Join/Join", cluster_pb2.JoinRequest, cluster_pb2.JoinResponse)
JOIN_SERVER = Method("/h9s.v1.Join/JoinServer", cluster_pb2.JoinServerRequest, cluster_pb2.JoinServerResponse)
IDENTIFY = Method("/h9s.v1.Access/Identify", access_pb2.IdentifyRequest, access_pb2.UserInfo)
ISSUE_CERTIFICATE = Method(
    "/h9s.v1.Access/IssueCertificate", access_pb2.IssueCertificateRequest, access_pb2.IssueCertificateResponse
)
ISSUE_FRONT_PROXY_CERTIFICATE = Method(
    "/h9s.v1.Access/IssueFrontProxyCertificate",
    access_pb2.IssueFrontProxyCertificateRequest,
    access_pb2.IssueCertificateResponse,
)
CREATE_TOKEN = Method(
    "/h9s.v1.Access/CreateToken", access_pb2.CreateTokenRequest, access_pb2.CreateTokenResponse
)
REVIEW_TOKEN = Method(
    "/h9s.v1.Access/ReviewToken", access_pb2.ReviewTokenRequest, access_pb2.ReviewTokenResponse
)
TOKEN_KEYS = Method("/h9s.v1.Access/TokenKeys", access_pb2.TokenKeysRequest, access_pb2.TokenKeysResponse)
REVIEW_ACCESS = Method(
    "/h9s.v1.Access/ReviewAccess", access_pb2.ReviewAccessRequest, access_pb2.ReviewAccessResponse
)
REVIEW_RULES = Method(
    "/h9s.v1.Access/ReviewRules", access_pb2.ReviewRulesRequest, access_pb2.ReviewRulesResponse
)
DISCOVER = Method("/h9s.v1.Access/Discover", access_pb2.DiscoverRequest, access_pb2.DiscoverResponse)
CREATE_SIGN_IN_LINK = Method(
    "/h9s.v1.Sessions/CreateSignInLink",
    access_pb2.CreateSignInLinkRequest,
    access_pb2.CreateSignInLinkResponse,
)
SIGN_IN = Method("/h9s.v1.Sessions/SignIn", access_pb2.SignInRequest, access_pb2.SignInResponse)
SIGN_OUT = Method("/h9s.v1.Sessions/SignOut", access_pb2.SignOutRequest, access_pb2.SignOutResponse)

#: The key of a serialized Delegation in a call's metadata. Apiservers before feature level 5 ignore it.
DELEGATION_KEY = "h9s-delegation-bin"
#: The keys in a call's metadata with which a gateway names the user that it asks for. Values are UTF-8.
#: They count only without a Delegation.
USER_NAME_KEY = "h9s-user-name-bin"
USER_ROLE_KEY = "h9s-user-role-bin"


class NotConnectedError(UnavailableError):
    """No connection to the server: the request was not sent, so it did nothing."""


class ClientClosedError(NotConnectedError):
    """This client is closed: the request was not sent."""


class UntrustedServerError(NotConnectedError):
    """The server has no valid certificate of this cluster. The request was not sent."""


class RefusedCertificateError(UntrustedServerError):
    """The server does not accept this client's certificate, for a known reason. The request was not sent."""


class Duplex(Protocol[Q_contra, R_co]):
    """A stream in both directions. One task may write while another reads."""

    async def write(self, request: Q_contra) -> None:
        """Send one message; returns when the transport takes the next. Raises H9sError."""
        ...

    async def done_writing(self) -> None:
        """End this side's messages."""
        ...

    async def read(self) -> R_co | None:
        """The next message; None after the last one. Raises H9sError."""
        ...

    def cancel(self) -> None:
        """Cancel the stream; does nothing if it has ended."""
        ...


class Transport(Protocol):
    """Sends calls to servers, given by their address ("host:port").

    Raises only subclasses of H9sError: the server's own error, NotConnectedError if the request was not sent,
    UnavailableError if the connection broke, TimeoutExpiredError.
    """

    async def unary(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        """One request, one answer, within `timeout` seconds."""
        ...

    def stream(self, server: str, method: Method[Q, R], request: Q) -> AsyncGenerator[R, None]:
        """One request, many answers. Closing the generator cancels the call."""
        ...

    def duplex(self, server: str, method: Method[Q, R]) -> Duplex[Q, R]:
        """Many requests, many answers."""
        ...

    async def close(self) -> None:
        """Close all connections; calls in progress fail with UnavailableError."""
        ...


class CallObserver:
    """Is told the outcome of every call. This one ignores it: for programs that end before anybody could read
    their metrics."""

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        """A call has ended, all attempts included; the outcome is `OK` or an error's reason."""

    def retried(self, method: str, reason: str) -> None:
        """An attempt failed and is followed by another."""

    def redirected(self) -> None:
        """An answer named another server as the leader."""

    def reconnected(self, method: str) -> None:
        """A stream was opened again, on the same server or another."""
