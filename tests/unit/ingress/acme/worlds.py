"""howbe-ingresses with an ACME authority in memory, on virtual time."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from h9s._pb import config_pb2, core_pb2, networking_pb2
from h9s.api.ingress.acme_dns import DnsError, Server
from h9s.client import Client
from h9s.client.events import EventRecorder
from h9s.clock import LoopClock
from h9s.config import ClientConfig
from h9s.ingress.acme.authority import (
    DNS_01,
    HTTP_01,
    AuthorityError,
    Authorization,
    Challenge,
    Order,
    Session,
    Window,
)
from h9s.ingress.acme.challenges import PATH
from h9s.ingress.acme.dns01.zones import Record
from h9s.ingress.acme.issuer import Issuer
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.acme.tls_secrets import certificate_id
from h9s.ingress.certificates import names_of
from h9s.ingress.change_tracker import ChangeTracker
from h9s.ingress.controller import COMPONENT, Controller
from h9s.ingress.haproxy_config import CHALLENGES, ListenOptions
from h9s.ingress.status import StatusSyncer
from h9s.testing.fake_api import FakeApi
from tests.builders.ingress import ingress, rule
from tests.builders.nodes import node_at
from tests.unit.client.virtual import new_client
from tests.unit.ingress.worlds import FakeBalancer

SETTINGS = AcmeSettings("ops@example.org", "https://authority.invalid/directory")
THUMBPRINT = "t" * 43
_CA_KEY = ec.generate_private_key(ec.SECP256R1())


def site(name, *hosts, secret=None, **options):
    tls = [{"hosts": list(hosts), "secretName": name if secret is None else secret}]
    return ingress(name, *map(rule, hosts), tls=tls, **options)


class SkippingClock(LoopClock):
    """Its wall time can skip days, which watches would take long to live through."""

    skipped = 0.0

    def wall(self) -> float:
        return super().wall() + self.skipped


class Balancer(FakeBalancer):
    """Knows its challenges, and may be slow to take a configuration."""

    challenges = ""
    delay = 0.0

    async def configure(self, files: Mapping[str, bytes]) -> None:
        await asyncio.sleep(self.delay)
        await super().configure(files)
        self.challenges = files[CHALLENGES].decode()


class FakeZones:
    """The zone home.example, whose servers show a new record after their delay; None: never answers."""

    def __init__(self, clock: SkippingClock) -> None:
        self._clock = clock
        self.delays: dict[str, float | None] = {"ns": 0}
        #: With the time at which each was added.
        self.records: dict[Record, float] = {}
        #: The methods that fail, and what happens after each has had its effect.
        self.errors: set[str] = set()
        self.after: Callable[[str], None] = lambda _: None

    @asynccontextmanager
    async def _request(self, name: str) -> AsyncIterator[None]:
        await asyncio.sleep(0.05)
        if name in self.errors:
            raise DnsError(f"{name} fails")
        yield
        self.after(name)
        await asyncio.sleep(0.05)

    async def locate(self, host: str) -> tuple[str, str]:
        async with self._request("locate"):
            return _record_name(host), "home.example"

    async def servers(self, zone: str) -> Mapping[str, Sequence[Server]]:
        async with self._request("servers"):
            return {name: [Server(name)] for name in self.delays}

    async def values(self, addresses: Sequence[Server], name: str) -> set[str] | None:
        if (delay := self.delays[addresses[0].address]) is None:
            return None
        shown = (one for one, added in self.records.items() if added + delay <= self._clock.monotonic())
        return {one.value for one in shown if one.name == name}

    async def add(self, zone: str, records: Sequence[Record]) -> None:
        async with self._request("add"):
            self.records = dict.fromkeys(records, self._clock.monotonic()) | self.records

    async def remove(self, zone: str, records: Sequence[Record]) -> None:
        async with self._request("remove"):
            self.records = {one: added for one, added in self.records.items() if one not in records}


@dataclass
class _Order:
    hosts: Sequence[str]
    replaces: str
    results: dict[str, bool] = field(default_factory=dict)
    chain: bytes = b""


class FakeAuthority:
    """Validates a host at every balancer, or every name server. It is its own session."""

    def __init__(self, clock: SkippingClock, balancers: Mapping[str, Balancer], zones: FakeZones) -> None:
        self._clock = clock
        self._zones = zones
        self._balancers = balancers
        self.accounts: set[bytes] = set()
        self.orders: list[_Order] = []
        self.unreachable: set[str] = set()
        #: The times of the failed validations.
        self.failures: list[float] = []
        #: All requests by their method, and what happens after each has had its effect.
        self.requests: list[str] = []
        self.after: Callable[[str], None] = lambda _: None
        #: Raised by these methods; those that hang never return.
        self.errors: dict[str, Exception] = {}
        self.hanging: set[str] = set()
        self.garbage = b""
        #: For the certificate of the order with this number.
        self.window: Callable[[int], Window | None] = lambda _: None
        self.replaced: set[str] = set()

    @property
    def issued(self) -> list[bytes]:
        return [order.chain for order in self.orders if order.chain]

    @asynccontextmanager
    async def connect(self, key: bytes) -> AsyncIterator[Session]:
        self.accounts |= {key} - {b""}
        yield self

    @asynccontextmanager
    async def _request(self, name: str) -> AsyncIterator[None]:
        self.requests.append(name)
        await asyncio.sleep(1e9 if name in self.hanging else 0.05)
        if name in self.errors:
            raise self.errors[name]
        yield
        self.after(name)
        await asyncio.sleep(0.05)

    async def register(self) -> None:
        async with self._request("register"):
            pass

    async def place_order(self, hosts: Sequence[str], replaces: str = "") -> str:
        async with self._request("place_order"):
            if replaces in self.replaced:
                raise AuthorityError("already replaced", ends_order=True)
            self.orders.append(_Order(hosts, replaces))
            return str(len(self.orders) - 1)

    async def order(self, url: str) -> Order:
        async with self._request("order"):
            order = self.orders[int(url)]
            status = "ready" if len(order.results) == len(order.hosts) else "pending"
            status = "valid" if order.chain else status if all(order.results.values()) else "invalid"
            return Order(status, tuple(f"{url}/{host}" for host in order.hosts), url, url)

    async def authorization(self, url: str) -> Authorization:
        async with self._request("authorization"):
            number, host = url.split("/")
            result = self.orders[int(number)].results.get(host)
            if result is None:
                offered = {DNS_01: Challenge(_token(url), f"{DNS_01} {url}")}
                if not host.startswith("*."):
                    offered[HTTP_01] = Challenge(f"{_token(url)}.{THUMBPRINT}", f"{HTTP_01} {url}")
                return Authorization(host, "pending", offered)
            return (
                Authorization(host, "valid") if result else Authorization(host, "invalid", error=f"404 {url}")
            )

    async def validate(self, challenge: str) -> None:
        async with self._request("validate"):
            kind, challenge = challenge.split()
            number, host = challenge.split("/")
            line = f"{PATH}{_token(challenge)} {_token(challenge)}.{THUMBPRINT}\n"
            is_answered = all(line in one.challenges for one in self._balancers.values())
            if kind == DNS_01:
                shown = [
                    await self._zones.values([Server(one)], _record_name(host)) for one in self._zones.delays
                ]
                is_answered = all(_token(challenge) in values for values in shown if values is not None)
            self.orders[int(number)].results[host] = is_valid = is_answered and host not in self.unreachable
            if not is_valid:
                self.failures.append(self._clock.wall())

    async def finalize(self, url: str, request: x509.CertificateSigningRequest) -> None:
        async with self._request("finalize"):
            now = datetime.fromtimestamp(self._clock.wall(), UTC)
            name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "authority")])
            builder = x509.CertificateBuilder(
                name, name, request.public_key(), int(url) + 1, now, now + timedelta(days=90)
            ).add_extension(request.extensions[0].value, critical=False)
            issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(_CA_KEY.public_key())
            certificate = builder.add_extension(issuer, critical=False).sign(_CA_KEY, hashes.SHA256())
            self.orders[int(url)].chain = certificate.public_bytes(serialization.Encoding.PEM)

    async def certificate(self, url: str) -> bytes:
        async with self._request("certificate"):
            return self.garbage or self.orders[int(url)].chain

    async def renewal_window(self, name: str) -> Window | None:
        async with self._request("renewal_window"):
            (number,) = (
                number
                for number, order in enumerate(self.orders)
                if order.chain and certificate_id(x509.load_pem_x509_certificate(order.chain)) == name
            )
            return self.window(number)


def _record_name(host: str) -> str:
    return f"_acme-challenge.{host.removeprefix('*.')}"


def _token(url: str) -> str:
    return url.replace("/", "_").replace(".", "-")


class AcmeCluster:
    """A cluster, its machines and the authority."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.api = FakeApi()
        self.client = new_client(self.api)
        self.clock = SkippingClock(asyncio.get_running_loop())
        self.balancers: dict[str, Balancer] = {}
        self.zones = FakeZones(self.clock)
        self.authority = FakeAuthority(self.clock, self.balancers, self.zones)
        self.machines: dict[str, asyncio.Task[None]] = {}
        self._group = group
        self._starts = 0

    async def start(self, name: str, *, orders: bool = True) -> None:
        if (await self.client.look_up(core_pb2.Node, name))[0] is None:
            await self.client.create(node_at(name, f"10.0.0.{name[1:]}"))
        self.balancers[name] = Balancer()
        self.machines[name] = self._group.create_task(self._run(name, orders=orders))

    def kill(self, name: str) -> None:
        """The machine is gone, but its Node is still ready."""
        self.machines.pop(name).cancel()
        del self.balancers[name]

    async def skip(self, seconds: float) -> None:
        """Let the wall time pass, and give the machines half a minute for what is due then."""
        self.clock.skipped += seconds - 30
        wake = networking_pb2.IngressClass()
        wake.metadata.name = "wake"
        await self.client.create(wake)
        await self.client.delete(networking_pb2.IngressClass, "wake")
        await asyncio.sleep(30)

    async def chain(self, name: str, namespace: str = "default") -> bytes:
        secret, _ = await self.client.look_up(config_pb2.Secret, name, namespace)
        return b"" if secret is None else secret.data["tls.crt"]

    async def hosts(self, name: str, namespace: str = "default") -> tuple[str, ...]:
        return names_of(await self.chain(name, namespace))

    async def warnings(self, name: str, namespace: str = "default") -> list[str]:
        """About certificates, each as often as it was recorded."""
        return [
            event.message
            for event in (await self.client.list(core_pb2.Event, namespace)).items
            if event.involved_object.name == name
            and event.type == "Warning"
            and "Certificate" in event.reason
            for _ in range(event.count)
        ]

    async def _run(self, name: str, *, orders: bool) -> None:
        self._starts += 1
        config = ClientConfig(servers=self.api.servers, ca=b"", certificate=b"", key=b"")
        rng = random.Random(100 + self._starts)
        client = Client(config, clock=self.clock, rng=rng, name="test", transport=self.api)
        tracker, recorder = ChangeTracker(client), EventRecorder(client, COMPONENT, host=name)
        controller = Controller(
            client,
            tracker,
            self.balancers[name],
            listen=ListenOptions(80, 443),
            class_names=["howbe"],
            node_name=name,
            default_certificate=b"",
            recorder=recorder,
            on_applied=lambda _: None,
            gets_certificates=True,
        )
        status = StatusSyncer(client, tracker, controller, node_name=name, addresses=())
        issuer = Issuer(
            client,
            tracker,
            settings=SETTINGS,
            connect=self.authority.connect,
            open_zones=lambda _: self.zones,
            class_names=["howbe"],
            node_name=name,
            recorder=recorder,
        )
        async with asyncio.TaskGroup() as group:
            for part in (tracker, controller, status, recorder, *([issuer] if orders else [])):
                group.create_task(part.run())  # type: ignore[attr-defined]


@asynccontextmanager
async def cluster(*machines: str) -> AsyncIterator[AcmeCluster]:
    async with asyncio.TaskGroup() as group:
        world = AcmeCluster(group)
        for name in machines:
            await world.start(name)
        yield world
        for task in world.machines.values():
            task.cancel()
