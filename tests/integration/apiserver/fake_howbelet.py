"""An apiserver with one pod, on a node whose howbelet gives fixed answers."""

import asyncio
from contextlib import asynccontextmanager

import grpc
import grpc.aio

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc
from h9s.apiserver.auth.authentication import CertificateHolders
from h9s.client import operations
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.integration.apiserver.serving import CA, serving
from tests.integration.ports import free_ports
from tests.waiting import until


class FakeHowbelet(api_pb2_grpc.PodsServicer, grpc.aio.ServerInterceptor):
    """Answers what tests can recognize."""

    def __init__(self):
        self.callers = []
        self.requests = []
        self.cancelled = False
        #: The methods of all calls, also of unknown ones; and whether new calls get no answer.
        self.methods, self.hangs = [], False

    async def intercept_service(self, continuation, handler_call_details):
        self.methods.append(handler_call_details.method.rpartition("/")[2])
        await until(lambda: not self.hangs)
        return await continuation(handler_call_details)

    async def Logs(self, request, context):
        self.callers.append(CertificateHolders().identify(context))
        self.requests.append(request)
        if request.previous:
            detail = api_pb2.ErrorDetail(reason="NotFound", message="there was no previous run")
            await context.abort(
                grpc.StatusCode.NOT_FOUND,
                detail.message,
                (("h9s-error-bin", detail.SerializeToString()),),
            )
        if request.follow:
            # Only the caller ends such a call, and may do so while this generator is at a `yield`.
            context.add_done_callback(lambda _: setattr(self, "cancelled", True))
        yield api_pb2.LogsResponse(data=b"one\n")
        yield api_pb2.LogsResponse(data=b"two\n")
        if request.follow:
            await asyncio.Future()

    async def Exec(self, request_iterator, context):
        async for request in request_iterator:
            which = request.WhichOneof("message")
            if which == "start":
                yield api_pb2.ExecResponse(stderr=" ".join(request.start.command).encode())
            elif which == "stdin":
                yield api_pb2.ExecResponse(stdout=request.stdin.upper())
            else:
                break
        yield api_pb2.ExecResponse(exit_code=3)

    async def Attach(self, request_iterator, context):
        async for request in request_iterator:
            if request.HasField("start"):
                self.requests.append(request.start)
                yield api_pb2.ExecResponse(stdout=b"$ ")
            elif request.HasField("stdin"):
                yield api_pb2.ExecResponse(stdout=request.stdin.upper())
        yield api_pb2.ExecResponse(exit_code=4)

    async def InspectNode(self, request, context):
        return api_pb2.InspectNodeResponse(metrics="up 1")

    async def PortForward(self, request_iterator, context):
        async for request in request_iterator:
            if request.HasField("start"):
                self.requests.append(request.start)
                yield api_pb2.PortForwardResponse(connected=True)
            elif request.HasField("data"):
                yield api_pb2.PortForwardResponse(data=request.data.upper())
        yield api_pb2.PortForwardResponse(eof=True)


@asynccontextmanager
async def with_howbelet(*, listening=True):
    """Run a cluster with a pod on a node whose howbelet is a fake."""
    credential = pki.issue(
        CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    howbelet = FakeHowbelet()
    server = grpc.aio.server(interceptors=[howbelet])
    api_pb2_grpc.add_PodsServicer_to_server(howbelet, server)
    # One that the kernel gives to nobody else, should the howbelet not listen.
    (port,) = free_ports(1)
    server.add_secure_port(
        f"127.0.0.1:{port}",
        grpc.ssl_server_credentials(
            [(credential.key, credential.certificate)],
            root_certificates=CA.certificate,
            require_client_auth=True,
        ),
    )
    await server.start()
    if not listening:
        await server.stop(None)
    async with serving() as api, api.client() as client, api.channel() as channel:
        place = node("n1")
        place.status.addresses.add(type="InternalIP", address="127.0.0.1")
        place.status.daemon_endpoints.kubelet_endpoint.port = port
        running = pod("web", node="n1")
        running.spec.containers.add(name="side", image="busybox:1")
        waiting = pod("new", node="n1")
        await client.commit([operations.create(each) for each in (place, running, waiting, pod("free"))])
        running.status.phase = "Running"
        for name in ("main", "side"):
            status = running.status.container_statuses.add(name=name)
            status.state.running.SetInParent()
        waiting.status.phase = "Pending"
        waiting.status.container_statuses.add(name="main").state.waiting.reason = "ErrImagePull"
        await client.commit([operations.update_status(each) for each in (running, waiting)])
        yield howbelet, api_pb2_grpc.PodsStub(channel), api
    await server.stop(None)
