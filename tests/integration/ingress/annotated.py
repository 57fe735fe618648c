"""One HAProxy with many annotated Ingresses, in front of pods that say what they have got."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
from dataclasses import replace

import aiohttp
from aiohttp import web
from yarl import URL

from h9s import pki
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.ingress.routing.rules import rules_of
from h9s.ingress.access_log import FILE, PIPE_VARIABLE, AccessLog
from h9s.ingress.backends import Address, Backend, ServerSlots
from h9s.ingress.haproxy import Haproxy
from h9s.ingress.haproxy_config import Contents, ListenOptions, backend_name, render
from h9s.ingress.htpasswd import PasswordSource
from h9s.ingress.password_server import DIRECTORY_VARIABLE, PasswordServer
from h9s.ingress.ports import check_ports
from tests.builders.ingress import ingress, path, rule
from tests.builders.services import endpoint, endpoint_slice, service, services
from tests.integration.ingress.haproxy_process import FALLBACK, PROGRAM
from tests.integration.ports import free_ports
from tests.unit.ingress.hashes import HASHES, PASSWORD

PODS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
USERS = {name.encode(): hashed.encode() for name, hashed in HASHES.items()}
AUTH = {"auth-type": "basic", "auth-secret": "users"}


def site(name, annotations=None, *paths, host=None, **spec):
    """An Ingress for the host NAME.example; the annotations are without their prefix."""
    some = [path(one, kind="ImplementationSpecific") if isinstance(one, str) else one for one in paths]
    prefixed = {NGINX_PREFIX + key: text for key, text in (annotations or {}).items()}
    return ingress(name, rule(host or f"{name}.example", *some), annotations=prefixed, **spec)


async def _echo(request):
    if request.headers.get("Upgrade"):
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(message.data)
        return socket
    if "hang" in request.query:
        await asyncio.Event().wait()
    size = len(await request.read())
    pod = request.transport.get_extra_info("sockname")[0]
    headers = {name.lower(): ", ".join(request.headers.getall(name)) for name in request.headers}
    seen = {"url": request.raw_path, "size": size, "pod": pod, "headers": headers}
    response = web.json_response(seen, status=int(request.query.get("status", 200)))
    for number in range(int(request.query.get("cookies", 0))):
        response.set_cookie(f"c{number}", "x" * 3990)
    return response


class AnnotatedSites:
    """The sites behind one HAProxy. `ask` returns a response whose body was read."""

    def __init__(self, folder, ingresses, pod_port, session, hosts, others):
        self.folder = folder
        self.session = session
        self.http, self.https = free_ports(2)
        user = "haproxy" if os.geteuid() == 0 else ""
        self.listen = ListenOptions(self.http, self.https, hosts=hosts, user=user)
        self.passwords, self.log = PasswordServer(folder / "passwords"), AccessLog(folder)
        descriptors = {DIRECTORY_VARIABLE: self.passwords.descriptor, PIPE_VARIABLE: self.log.descriptor}
        self.haproxy = Haproxy(
            folder,
            program=PROGRAM,
            drain_seconds=0.1,
            descriptors=descriptors,
            check_ports=lambda: check_ports(self.listen),
        )
        pods = endpoint_slice(*map(endpoint, PODS))
        for number, one in enumerate(pods.endpoints):
            one.target_ref.name = f"web-{number}"
        self.log.note_pods(pods)
        rules = rules_of(ingresses, (), services(service("web"), *map(service, others)))
        pods_backend = Backend(tuple(Address(host, pod_port) for host in PODS))
        backends = {target: others.get(target.service, pods_backend) for target in rules.backends}
        names = [f"{name}.example" for name in ("secure", "optional", "*.wild", "www-less", "www.www-less")]
        made = pki.issue(pki.create_ca("x"), common_name="x", organization="x", dns_names=names, server=True)
        self.contents = Contents(
            rules,
            backends,
            {("default", "tls"): made.certificate + made.key},
            FALLBACK,
            users={PasswordSource("default", "users", is_map=False): USERS},
        )
        self.slots = {
            backend_name(target): ServerSlots().with_addresses(backend.addresses)
            for target, backend in backends.items()
        }

    async def configure(self, **changes):
        await self.haproxy.configure(render(replace(self.contents, **changes), self.slots, self.listen))

    async def ask(
        self, name, target="/", *, method="GET", headers=None, tls=False, at="127.0.0.1", **options
    ):
        start = f"https://{at}:{self.https}" if tls else f"http://{at}:{self.http}"
        async with self.session.request(
            method,
            URL(start + target, encoded=True),
            headers={"Host": f"{name}.example", **(headers or {})},
            allow_redirects=False,
            ssl=False,
            **options,
        ) as response:
            await response.read()
            return response

    async def status(self, name, target="/", **options):
        return (await self.ask(name, target, **options)).status

    async def redirect(self, name, target="/", **options):
        response = await self.ask(name, target, **options)
        return response.status, response.headers.get("Location")

    async def seen(self, name, target="/", **options):
        """What the pod has got."""
        response = await self.ask(name, target, **options)
        assert response.status == 200, await response.text()
        return await response.json()

    def logged(self):
        file = self.folder / FILE
        return [json.loads(line) for line in file.read_bytes().split(b"\n")[:-1]] if file.exists() else []


@contextlib.asynccontextmanager
async def annotated(folder, ingresses, *, hosts=("127.0.0.1",), others=None, **listen):
    """`others`: the backends of Services beside `web`, and of hosts outside the cluster, by name."""
    application = web.Application(client_max_size=2**24)
    application.router.add_route("*", "/{path:(?s:.*)}", _echo)
    runner = web.AppRunner(application, handler_cancellation=True, access_log=None, max_field_size=2**20)
    await runner.setup()
    (port,) = free_ports(1)
    for host in PODS:
        await web.TCPSite(runner, host, port).start()
    connector = aiohttp.TCPConnector(force_close=True)
    async with aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar()) as session:
        world = AnnotatedSites(folder, ingresses, port, session, hosts, others or {})
        world.listen = replace(world.listen, **listen)
        tasks = [asyncio.create_task(one.run()) for one in (world.haproxy, world.passwords, world.log)]
        try:
            await world.configure()
            yield world
        finally:
            for task in tasks:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await task
            await runner.cleanup()


def signed_in(user="apr1", password=PASSWORD):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


async def chunks(size):
    for start in range(0, size, 10_000):
        yield b"x" * min(10_000, size - start)
