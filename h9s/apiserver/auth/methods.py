"""Who may call each gRPC method. A method that is not listed is closed to users and gateways."""

from __future__ import annotations

from typing import NamedTuple

from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes


class Method(NamedTuple):
    """What is checked before the handler of a method runs. Fixed roles are checked by the handler."""

    #: The permission that a user needs. It is None if no permission is needed, or if the handler checks one
    #: that depends on the request.
    permission: Attributes | None = None
    #: Whether a gateway may call it for itself.
    for_gateways: bool = False
    #: Whether a gateway may call it for somebody else. That is false for methods that add replicas or nodes,
    #: or hand out keys or certificates.
    through_gateways: bool = True


def _own(verb: str, resource: str) -> Attributes:
    return Attributes(verb, OWN_GROUP, resource)


#: The permission to set the OpenID Connect provider. Whoever has it can choose a provider of their own, and
#: so sign in as any user that a provider may name.
SET_PROVIDER = _own("update", "identityproviders")
#: The methods by name. Those of nodes and replicas (heartbeats, proxies) are left out.
METHODS = {
    **dict.fromkeys(("Get", "List", "Watch"), Method(for_gateways=True)),
    **dict.fromkeys(("Commit", "CommitStream", "Evict", "Convert"), Method()),
    **dict.fromkeys(("Logs", "Exec", "Attach", "PortForward", "InspectNode"), Method()),
    **dict.fromkeys(("FindSavedLogs", "ReadSavedLog"), Method()),
    **dict.fromkeys(("Usage", "UsageHistory", "Plan", "FindProxies"), Method()),
    **dict.fromkeys(("FindFolders", "FindInDocker"), Method()),
    **dict.fromkeys(("Resolve", "Revisions", "Diff", "ReviewSelf"), Method()),
    **dict.fromkeys(("Certificates", "RenewCertificate", "AnnounceGateway"), Method(for_gateways=True)),
    # The service Access: its handlers check permissions themselves.
    **dict.fromkeys(
        (
            "Identify",
            "TokenKeys",
            "CreateToken",
            "ReviewToken",
            "ReviewAccess",
            "ReviewRules",
            "Discover",
        ),
        Method(),
    ),
    "IssueCertificate": Method(through_gateways=False),
    "IssueFrontProxyCertificate": Method(for_gateways=True, through_gateways=False),
    "CreateSignInLink": Method(through_gateways=False),
    **dict.fromkeys(("SignIn", "SignOut", "AskProvider"), Method(for_gateways=True, through_gateways=False)),
    "TryProvider": Method(SET_PROVIDER, through_gateways=False),
    "Status": Method(_own("get", "clusterstatus"), for_gateways=True),
    "Backup": Method(_own("create", "backups"), through_gateways=False),
    "UploadImage": Method(_own("create", "loadedimages"), through_gateways=False),
    "CreateJoinToken": Method(_own("create", "jointokens"), through_gateways=False),
    "AddReplica": Method(_own("create", "replicas"), through_gateways=False),
    "AnnounceReplica": Method(_own("update", "replicas"), through_gateways=False),
    "PromoteReplica": Method(_own("update", "replicas"), through_gateways=False),
    "TransferLeadership": Method(_own("update", "replicas"), through_gateways=False),
    "RemoveReplica": Method(_own("delete", "replicas"), through_gateways=False),
    "AuthorizeKill": Method(_own("delete", "replicas")),
}
