"""The DockerViews service: what the docker.sock of a pod shows, and which stacks have a proxy."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from h9s._pb import docker_view_pb2_grpc
from h9s._pb.config_pb2 import ConfigMap, Secret, ServiceAccount
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.docker_view_pb2 import (
    DockerView,
    DockerViewPart,
    FindProxiesRequest,
    FindProxiesResponse,
    ReadDockerViewRequest,
    StackRecord,
)
from h9s._pb.networking_pb2 import Ingress
from h9s.api.access.confinement import is_confined
from h9s.api.kinds import kind_of
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authorization import authorize_docker_view
from h9s.apiserver.auth.tokens import SERVICE_ACCOUNT_PREFIX, service_account_groups
from h9s.apiserver.reads.docker_view import DockerViewReader, of_stacks, stored_in
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.stored_objects import find, require
from h9s.errors import NotFoundError, RefusedError
from h9s.pki import ROLE_USER, Identity
from h9s.store.protocol import View

_READ_VIEW = Attributes("list", OWN_GROUP, docker_view.RESOURCE)


@dataclass(kw_only=True, eq=False)
class DockerViewsService(Service, docker_view_pb2_grpc.DockerViewsServicer):
    """Shows the stacks as Docker would. Any replica answers, but it first catches up with the leader,
    because an old state would bring back pods that are gone.

    In the comments, "the view" is the Docker view. A variable `view` is the state of the store.
    """

    reader: DockerViewReader

    @grpc_method
    async def ReadDockerView(
        self, request: ReadDockerViewRequest, caller: Identity, context: ServicerContext
    ) -> DockerView:
        """Return what the docker.sock of a pod shows. Raises RefusedError if the pod's namespace is confined,
        or its ServiceAccount may not read the view."""
        authorize_docker_view(caller, request.node_name)
        view = await self.current_view(context)
        pod = require(view, Pod, request.namespace, request.pod)
        if pod.spec.node_name != request.node_name:
            raise NotFoundError(f"node {request.node_name} has no pod {request.namespace}/{request.pod}")
        if _is_confined(view, request.namespace):
            raise RefusedError(
                f"the namespace {request.namespace} is confined, so its pods cannot use the cluster's"
                " docker.sock, which shows the stacks of other namespaces"
            )
        account = pod.spec.service_account_name or "default"
        if not self._may_read(view, request.namespace, account):
            raise RefusedError(
                f"the ServiceAccount {request.namespace}/{account} may not list"
                f" {docker_view.RESOURCE}.{OWN_GROUP}:"
                f" bind the ClusterRole {docker_view.ROLE} to it, as an administrator's"
                " `howbectl stack deploy --docker-socket cluster` does"
            )
        # Of the parts that the caller has already, only the digest is sent.
        known = set(request.known)
        parts = await self.reader.read(view)
        return DockerView(
            parts=[DockerViewPart(digest=it.digest) if it.digest in known else it for it in parts]
        )

    @grpc_method
    async def FindProxies(
        self, request: FindProxiesRequest, caller: Identity, context: ServicerContext
    ) -> FindProxiesResponse:
        """Return the proxies that a deploy of the stack has to know about.

        Each stack describes its proxy in a ConfigMap, its record. Whoever edits a namespace can write
        anything there, so a proxy counts as running only if its stack may read the view.
        """
        # Every deploy needs this right, and viewers lack it.
        await self.authorize(caller, Attributes.of_kind("list", kind_of(Secret), request.namespace), context)
        view = await self.current_view(context)
        ingresses = await of_stacks(view, Ingress, request.namespace)
        _, own_record = _record(view, request.namespace, docker_view.record_name(request.stack))
        answer = FindProxiesResponse(
            options=own_record.options,
            own_proxy=own_record.proxy,
            granted=self._may_read(view, request.namespace, docker_view.account_name(request.stack)),
            confined=_is_confined(view, request.namespace),
            has_ingresses=any(each.metadata.labels[STACK_LABEL] == request.stack for each in ingresses),
        )
        for namespace in self.reader.shown_namespaces(view):
            keys = stored_in(view, ConfigMap, namespace)
            for key in sorted(each for each in keys if each.endswith(docker_view.RECORD_SUFFIX)):
                stack, record = _record(view, namespace, key.rpartition("/")[2])
                if record.namespace == namespace and (namespace, stack) != (request.namespace, request.stack):
                    answer.has_namesake |= stack == request.stack and record.options.routing == "proxy"
                    may_read_view = self._may_read(view, namespace, docker_view.account_name(stack))
                    answer.has_readers |= may_read_view
                    if record.HasField("proxy"):
                        record.proxy.stack = stack
                        record.proxy.runs &= may_read_view
                        answer.proxies.append(record.proxy)
                await asyncio.sleep(0)
        if answer.confined:
            _hide_other_stacks(answer)
        return answer

    def _may_read(self, view: View, namespace: str, account: str) -> bool:
        """Return whether the ServiceAccount exists and may read the view. No binding gives the view to a
        confined namespace, because the binding may be left over from an earlier namespace."""
        if _is_confined(view, namespace):
            return False
        user = Identity(
            name=f"{SERVICE_ACCOUNT_PREFIX}{namespace}:{account}",
            role=ROLE_USER,
            groups=service_account_groups(namespace),
        )
        return find(view, ServiceAccount, namespace, account) is not None and self.authorizer.allows(
            user, _READ_VIEW
        )


def _is_confined(view: View, namespace: str) -> bool:
    return is_confined((find(view, Namespace, "", namespace) or Namespace()).metadata)


def _hide_other_stacks(answer: FindProxiesResponse) -> None:
    """Remove, in place, what a confined stack has no use for. It keeps the protections of the proxies' entry
    points, because its Ingresses must apply them."""
    answer.has_namesake = False
    for proxy in answer.proxies:
        del proxy.services[:]
        del proxy.networks[:]


def _record(view: View, namespace: str, name: str) -> tuple[str, StackRecord]:
    """Return the stack of a ConfigMap, and its record. Both are empty if it has none."""
    found = find(view, ConfigMap, namespace, name) or ConfigMap()
    record = docker_view.from_text(StackRecord, found.data.get(docker_view.RECORD_KEY, ""))
    return found.metadata.labels.get(STACK_LABEL, ""), record
