"""All calls, from the services' descriptors and the gateway's tables, and the decision about each."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial

from google.protobuf import descriptor_pool
from google.protobuf.descriptor import MethodDescriptor
from grpc_health.v1 import health as grpc_health
from grpc_reflection.v1alpha import reflection

from h9s._pb import access_pb2, api_pb2
from h9s.api.access.oidc import PROVIDER_PATH
from h9s.api.access.sessions import PAGE_PATH
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.kinds import KINDS, Kind
from h9s.api.network.cluster_network import CLUSTER_NETWORK
from h9s.apiserver.auth import authorization, node_metrics
from h9s.apiserver.auth.attributes import ANY, METRICS_GROUP, OWN_GROUP, Attributes
from h9s.apiserver.auth.authorizer import Authorizer, operation_attributes
from h9s.apiserver.auth.credentials import certificate_attributes, token_attributes
from h9s.apiserver.auth.methods import METHODS
from h9s.apiserver.auth.user_info import USER_ROLES
from h9s.apiserver.server import SERVICES
from h9s.errors import ForbiddenError
from h9s.gateway import health
from h9s.gateway.authentication import ISSUER_PATHS
from h9s.gateway.custom.resources import resources_of
from h9s.gateway.discovery import openapi
from h9s.gateway.discovery.groups import Groups
from h9s.gateway.resources import ALL_VERBS, OWN_RESOURCES, RESOURCES, Resource
from h9s.gateway.web.sessions import SESSION_PATH
from h9s.pki import ROLE_ADMIN, ROLE_NODE, ROLE_USER, Identity
from tools.reference.access import cluster, page
from tools.reference.access.cluster import AGGREGATED_PLURAL, AGGREGATED_VERSION, NAME, NAMESPACE, NODE
from tools.reference.access.page import FORBIDDEN, TLS, UNAUTHENTICATED, YES, Call, Entry

#: Raises ForbiddenError or returns.
_Decision = Callable[[Identity], object]

#: The callers that are authenticated, in the order of `page.CALLERS`.
_IDENTITIES = (
    Identity(name=NODE, role=ROLE_NODE),
    Identity(name="viewer", role=ROLE_USER),
    Identity(name="editor", role=ROLE_USER),
    Identity(name="root", role=ROLE_ADMIN),
)
#: What the others get: nobody, foreign, expired, revoked.
_STRANGERS_OF_GRPC = (TLS, TLS, TLS, UNAUTHENTICATED)
_STRANGERS_OF_REST = (UNAUTHENTICATED, TLS, TLS, UNAUTHENTICATED)

#: gRPC's own services check nothing beyond TLS.
_LIBRARY_SERVICES = (grpc_health.SERVICE_NAME, reflection.SERVICE_NAME)
_READS = {"Get": "get", "List": "list", "Watch": "watch", "Revisions": "get", "Diff": "get"}
_HISTORY = ("Revisions", "Diff")
_COMMITS = ("Commit", "CommitStream")
#: These need no permission.
_OPEN = (
    "Certificates",
    "Discover",
    "Identify",
    "RenewCertificate",
    "Resolve",
    "ReviewAccess",
    "ReviewRules",
    "ReviewSelf",
    "TokenKeys",
)
_POD = Attributes("create", "", "pods", "", NAMESPACE, NAME)
#: The permissions that handlers check. After the name of a method, a comma begins another form of it.
_PERMISSIONS = {
    **dict.fromkeys(("Logs", "FindSavedLogs", "ReadSavedLog"), _POD._replace(verb="get", subresource="log")),
    "Exec": _POD._replace(subresource="exec"),
    "Attach": _POD._replace(subresource="attach"),
    "PortForward": _POD._replace(subresource="portforward"),
    "Evict": _POD._replace(subresource="eviction"),
    "InspectNode": Attributes("get", "", "nodes", "proxy", name=NAME),
    **dict.fromkeys(
        ("Usage", "UsageHistory"), Attributes("list", METRICS_GROUP, "pods", namespace=NAMESPACE)
    ),
    "FindFolders": _POD._replace(name=""),
    "FindInDocker": Attributes("create", "", "persistentvolumeclaims", namespace=NAMESPACE),
    "FindProxies": Attributes("list", "", "secrets", namespace=NAMESPACE),
    "Plan": Attributes("list", "", "nodes"),
    "Convert": Attributes.of_kind("get", kind_of_definition(cluster.definition()), NAMESPACE, NAME),
    "IssueCertificate": certificate_attributes(access_pb2.IssueCertificateRequest(user=NAME)),
    "CreateToken": token_attributes(access_pb2.CreateTokenRequest(namespace=NAMESPACE, name=NAME)),
    "CreateToken, for a User": token_attributes(access_pb2.CreateTokenRequest(name=NAME)),
    "ReviewToken": Attributes("create", "authentication.k8s.io", "tokenreviews"),
    "ReviewAccess, for another user": Attributes("create", "authorization.k8s.io", "subjectaccessreviews"),
}
#: For the methods that no permission opens: who may call them, and the decision.
_FOR_FIXED_ROLES: dict[str, tuple[str, _Decision]] = {
    **dict.fromkeys(
        ("Heartbeat", "HeartbeatStream", "ReportPaths"),
        ("to be the node", partial(authorization.authorize_heartbeat, node_name=NODE)),
    ),
    **dict.fromkeys(
        ("ReviewScrape", "IssueMetricsCertificate"), ("to be a node", node_metrics.authorize_serving)
    ),
    "ReadDockerView": ("to be the pod's node", partial(authorization.authorize_docker_view, node_name=NODE)),
    "KeepAlive": (
        "to be a component that may write Leases",
        partial(authorization.authorize_keep_alive, lease=NAME),
    ),
    "ReportHeartbeats": ("to be a replica", authorization.authorize_heartbeat_report),
    **dict.fromkeys(
        ("Report", "AwaitWithdrawal"), ("to be a node or a component", authorization.authorize_proxies)
    ),
    **dict.fromkeys(
        ("AnnounceGateway", "IssueFrontProxyCertificate"),
        ("to be a gateway", authorization.authorize_announcement),
    ),
    **dict.fromkeys(
        ("SignIn", "SignOut", "AskProvider"), ("to be a gateway", authorization.authorize_browser_call)
    ),
    "CreateSignInLink": ("to be a user or an administrator", authorization.authorize_sign_in_link),
}
#: For each of `OWN_RESOURCES`, or a verb of it: the permissions that the calls of its handler need.
_OWN_PERMISSIONS: dict[str, tuple[Attributes, ...]] = {
    "changes": (),
    # Kinds that the user may not list are left out.
    "diagnoses": (Attributes("list", "", "pods"),),
    **dict.fromkeys(("failovers", "replicas"), (Attributes("get", OWN_GROUP, "clusterstatus"),)),
    "backupremovals": (
        Attributes("get", OWN_GROUP, "clusterbackups"),
        Attributes("get", OWN_GROUP, "backuptargets"),
        Attributes("list", OWN_GROUP, "clusterbackups"),
    ),
    # For Remove. Add and Test need more, as docs/reference/api.md says.
    "backuptargetactions": (
        Attributes("get", "", "secrets"),
        Attributes("delete", OWN_GROUP, "backuptargets"),
    ),
    # For a node without pods. Each pod also needs `create` on pods/eviction.
    "drains": (
        Attributes("get", "", "nodes"),
        Attributes("patch", "", "nodes"),
        Attributes("list", "", "pods"),
    ),
    "plans": (Attributes("list", "", "nodes"),),
    "create failovers": (Attributes("delete", OWN_GROUP, "replicas"),),
    "nodeusages": (Attributes("list", METRICS_GROUP, "nodes"),),
    "podusages": (Attributes("list", METRICS_GROUP, "pods"),),
    # For the Secret kube-system/h9s-notify. A change also needs the right to write it.
    **dict.fromkeys(("recipients", "recipientactions"), (Attributes("get", "", "secrets"),)),
    "savedlogs": (Attributes("get", "", "pods", "log"),),
    "volumefiles": (
        Attributes("get", "", "persistentvolumeclaims"),
        *(Attributes(verb, "", "pods") for verb in ("create", "get", "delete")),
        Attributes("create", "", "pods", "exec"),
    ),
    "history": (),
    # A section whose source the user may not read has only that problem.
    "settinggroups": (),
    # For a stack of Deployments. Both also need `list` on the other kinds of a stack.
    "stacks": (Attributes("list", "apps", "deployments"),),
    "stackactions": (Attributes("list", "apps", "deployments"), Attributes("patch", "apps", "deployments")),
    # Each kind also needs `list`; without that, its changes are left out.
    **dict.fromkeys(("diffs", "revisions"), (Attributes("get", "h9s.io", "history"),)),
    # For a Deployment, if the permissions are for all namespaces.
    "submissions": (Attributes("get", "apps", "deployments"), Attributes("patch", "apps", "deployments")),
    # To pause, resume or run a sync.
    "syncactions": (
        Attributes("get", OWN_GROUP, "syncs"),
        Attributes("update", OWN_GROUP, "syncs"),
        Attributes("impersonate", "", "serviceaccounts"),
        Attributes("get", "", "secrets"),
    ),
    "undos": (
        Attributes("get", "h9s.io", "history"),
        Attributes("get", "apps", "deployments"),
        Attributes("update", "apps", "deployments"),
    ),
}
_CONNECTIONS = ("exec", "attach", "portforward")


async def all_entries() -> list[Entry]:
    """Raises LookupError for a method of which nothing says what it needs."""
    authorizer = await cluster.authorizer()
    return [
        *_api_port(authorizer),
        *_objects(authorizer),
        *_other_ports(),
        *_paths(authorizer),
        *_resources(authorizer),
    ]


def methods_of(*services: str) -> list[MethodDescriptor]:
    """Of the services with these full names."""
    return [each for name in services for each in descriptor_pool.Default().FindServiceByName(name).methods]


def path_pattern(path: str) -> str:
    """How the page names a path."""
    if AGGREGATED_VERSION in path:
        return path
    path = re.sub("/apis/[^/]+", "/apis/GROUP", path)
    return re.sub("/GROUP/[^/]+", "/GROUP/VERSION", path) or "/"


def _api_port(authorizer: Authorizer) -> Iterator[Entry]:
    for method in methods_of(*SERVICES):
        if method.name in (*_READS, *_COMMITS):
            continue
        forms = [form for form in _PERMISSIONS if form.startswith(f"{method.name},")]
        for form in (method.name, *forms):
            needs, decide = _method(authorizer, form)
            outcomes = _decide(partial(authorizer.authorize_method, name=method.name), decide)
            call = Call(page.API_PORT, method.containing_service.name, form)
            yield Entry(call, needs, (*_STRANGERS_OF_GRPC, *outcomes))
    for method in methods_of(*_LIBRARY_SERVICES):
        call = Call(page.API_PORT, method.containing_service.name, method.name)
        yield Entry(call, "nothing", (TLS, TLS, TLS, YES, *_decide()))


def _method(authorizer: Authorizer, form: str) -> tuple[str, _Decision]:
    if form in _FOR_FIXED_ROLES:
        return _FOR_FIXED_ROLES[form]
    if form in _OPEN:
        return "nothing", lambda _: None
    permission = _PERMISSIONS.get(form) or (METHODS[form].permission if form in METHODS else None)
    if permission is None:
        raise LookupError(f"what does the method {form} need? Add it to {__file__}")
    needs = f"`{permission.verb}` on `{_resource_name(permission)}`"

    def decide(caller: Identity) -> None:
        if form == "InspectNode" and caller.role != ROLE_USER:
            authorization.authorize_pod_access(caller, "ask nodes about their")
        # Every fixed role may ask for the status.
        elif form != "Status" or caller.role == ROLE_USER:
            _require(authorizer, permission, caller)

    return needs, decide


def _objects(authorizer: Authorizer) -> Iterator[Entry]:
    for kind in (*KINDS, kind_of_definition(cluster.definition()), None):
        for action, decisions in _object_calls(authorizer, kind):
            call = Call(page.OBJECTS, kind.kind if kind else ANY, action)
            yield Entry(call, "", (*_STRANGERS_OF_GRPC, *_decide(*decisions)))


def _object_calls(authorizer: Authorizer, kind: Kind | None) -> Iterator[tuple[str, list[_Decision]]]:
    def history(caller: Identity) -> None:
        if caller.role == ROLE_USER:
            namespace = read.namespace
            authorizer.authorize(caller, Attributes("get", OWN_GROUP, "history", namespace=namespace))
        else:
            authorization.authorize_history(caller, kind, asked=True)

    for method, verb in _READS.items():
        decide: _Decision
        if kind is not None:
            read = Attributes.of_kind(verb, kind, NAMESPACE, _name(kind.plural) if verb == "get" else "")
            decide = partial(_require, authorizer, read)
        elif method != "Get":
            read = Attributes("list" if verb == "get" else verb, ANY, ANY)
            decide = partial(authorizer.authorize_read, verb=read.verb, kind=None, key=api_pb2.ObjectKey())
        else:
            continue
        yield method, [decide, history] if method in _HISTORY else [decide]
    if kind is None:
        return
    has_status = kind.has_status or kind.is_custom
    for action, number in api_pb2.Operation.Verb.items()[1:]:
        if (action == "EVICT" and kind.kind != "Pod") or (action == "UPDATE_STATUS" and not has_status):
            continue
        operation, name = api_pb2.Operation(verb=number), _name(kind.plural)
        decisions: list[_Decision] = [
            partial(
                authorizer.authorize_operation, operation=operation, kind=kind, namespace=NAMESPACE, name=name
            ),
            partial(_require, authorizer, operation_attributes(operation, kind, NAMESPACE, name)),
            partial(
                authorizer.authorize_change, operation=operation, kind=kind, new=None, old=kind.message()
            ),
        ]
        yield action, decisions


def _other_ports() -> Iterator[Entry]:
    for method in methods_of("h9s.v1.Join"):
        has_token = any(field.name.startswith("token") for field in method.input_type.fields)
        forms = {"": YES, ", with a wrong token": UNAUTHENTICATED} if has_token else {"": YES}
        for form, outcome in forms.items():
            yield Entry(Call(page.JOIN_PORT, "Join", method.name + form), "", (outcome,) * len(page.CALLERS))
    for method in methods_of("h9s.v1.Pods", "h9s.v1.Metrics", "h9s.v1.Images", "h9s.v1.SavedLogs"):
        # Only replicas and administrators, who may also report heartbeats.
        outcomes = (TLS, TLS, TLS, FORBIDDEN, *_decide(authorization.authorize_heartbeat_report))
        yield Entry(Call(page.HOWBELET, method.containing_service.name, method.name), "", outcomes)
    for_nodes = (YES if caller.role == ROLE_NODE else FORBIDDEN for caller in _IDENTITIES)
    yield Entry(
        Call(page.HOWBELET, "ImageArchives", "FetchArchive"), "", (TLS, TLS, TLS, FORBIDDEN, *for_nodes)
    )
    # Only a node that a copy of the snapshot was ordered to.
    refused = (TLS, TLS, TLS, *[FORBIDDEN] * (1 + len(_IDENTITIES)))
    yield Entry(Call(page.HOWBELET, "Snapshots", "FetchSnapshot"), "", refused)


def _paths(authorizer: Authorizer) -> Iterator[Entry]:
    checks = [f"/{endpoint}/{check}" for endpoint, names in health.CHECKS.items() for check in names]
    public = ["/version", PAGE_PATH, PROVIDER_PATH, *(f"/{endpoint}" for endpoint in health.CHECKS), *checks]
    for path in public:
        yield Entry(Call(page.PATHS, path, "get"), "", (YES, TLS, TLS, YES, *_decide()))
    for verb in ("create", "delete"):
        # Without a code, and without a token.
        outcomes = (UNAUTHENTICATED, TLS, TLS, *[UNAUTHENTICATED] * (1 + len(_IDENTITIES)))
        yield Entry(Call(page.PATHS, SESSION_PATH, verb), "", outcomes)
    groups = Groups()
    schemas = [openapi.V2, openapi.V3, *(openapi.V3 + path for path in groups.resources)]
    #: For these, the gateway asks an apiserver, whoever the caller is.
    delegated: tuple[str, ...] = (
        f"/apis/{AGGREGATED_VERSION}",
        f"{openapi.V3}/apis/{AGGREGATED_VERSION}",
        "/openid/v1/jwks",
    )
    delegated += (health.METRICS_PATH,)
    for path in sorted({*groups.paths, *schemas, *ISSUER_PATHS, *delegated} - {*public}):

        def decide(caller: Identity, path: str = path) -> None:
            if path in delegated:
                _through_gateway(caller)
            if caller.role == ROLE_USER:
                authorizer.authorize(caller, Attributes("get", path=path or "/"))

        yield Entry(Call(page.PATHS, path_pattern(path), "get"), "", (*_STRANGERS_OF_REST, *_decide(decide)))


def _resources(authorizer: Authorizer) -> Iterator[Entry]:
    aggregated = Resource(AGGREGATED_VERSION, "", AGGREGATED_PLURAL, True, ALL_VERBS)
    for resource in (*RESOURCES.values(), *resources_of(cluster.definition()).values(), aggregated):
        for asked in _requests_for(resource):
            needed = asked._replace(verb="create") if asked.subresource in _CONNECTIONS else asked
            info = access_pb2.RequestInfo(
                verb=needed.verb,
                api_group=needed.group,
                resource=needed.resource,
                subresource=needed.subresource,
                namespace=needed.namespace,
                name=needed.name,
            )
            permissions: tuple[Attributes, ...] = (Attributes.of_request(info),)
            if resource in OWN_RESOURCES:
                own = (
                    _OWN_PERMISSIONS.get(f"{asked.verb} {resource.plural}")
                    or _OWN_PERMISSIONS[resource.plural]
                )
                permissions = tuple(each._replace(namespace=asked.namespace) for each in own)
            outcomes = _decide(
                _through_gateway, *(partial(_require, authorizer, each) for each in permissions)
            )
            table = page.NAMESPACED if asked.namespace else page.CLUSTER_WIDE
            yield Entry(Call(table, _resource_name(asked), asked.verb), "", (*_STRANGERS_OF_REST, *outcomes))


def _requests_for(resource: Resource) -> Iterator[Attributes]:
    one = Attributes(
        "",
        resource.group,
        resource.plural,
        "",
        NAMESPACE if resource.namespaced else "",
        _name(resource.plural),
    )
    for verb in resource.verbs:
        is_named = verb in ("get", "update", "patch", "delete")
        yield one._replace(verb=verb, name=one.name if is_named else "")
        if resource.namespaced and verb in ("list", "watch"):
            yield one._replace(verb=verb, namespace="", name="")
    for subresource in resource.subresources.values():
        for verb in subresource.verbs:
            yield one._replace(verb=verb, subresource=subresource.name)


def _name(plural: str) -> str:
    return NAMESPACE if plural == "namespaces" else NAME


def _resource_name(attributes: Attributes) -> str:
    """`deployments.apps/scale`, as `kubectl auth can-i` and `create role` spell it."""
    name = f"{attributes.resource}.{attributes.group}".removesuffix(".")
    return f"{name}/{attributes.subresource}".removesuffix("/")


def _require(authorizer: Authorizer, attributes: Attributes, caller: Identity) -> None:
    if denial := authorizer.denial(caller, attributes):
        raise ForbiddenError(denial)
    # Admission refuses this, whatever the permissions are.
    if attributes.resource == CLUSTER_NETWORK.plural and attributes.verb.startswith("delete"):
        raise ForbiddenError("the ClusterNetwork cannot be deleted")


def _through_gateway(caller: Identity) -> None:
    if caller.role not in USER_ROLES:
        raise ForbiddenError("gateways ask only for people and their programs")


def _decide(*decisions: _Decision) -> tuple[str, ...]:
    """The outcome for each of `_IDENTITIES`, who must pass all decisions."""
    outcomes = []
    for caller in _IDENTITIES:
        try:
            for decide in decisions:
                decide(caller)
        except ForbiddenError:
            outcomes.append(FORBIDDEN)
        else:
            outcomes.append(YES)
    return tuple(outcomes)
