"""The ingress controller: configures HAProxy for the Ingresses, and reports their errors as events.

Changes of endpoints are sent to the running HAProxy as commands; anything else needs a new configuration. If
HAProxy rejects one, the last one stays in use.

A configuration gives each backend a fixed number of *server slots*, each of which is free or holds one
endpoint. Commands can fill and free slots, but more slots need a new configuration.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NoReturn, Protocol

from h9s.api.ingress.acme import opt_out_of
from h9s.api.ingress.ingress_classes import announced_classes, why_unserved
from h9s.api.ingress.routing.rules import VERIFIED, Problem, Rules, ServiceBackend, rules_of
from h9s.client import Client
from h9s.client.caches.object_watches import ObjectWatches
from h9s.client.events import EventRecorder
from h9s.concurrency.time_limit import is_set_within
from h9s.ingress import metrics
from h9s.ingress.acme.challenges import ChallengeResponder
from h9s.ingress.backends import Address, Backend, ServerSlots, backend_of, old_worker_commands, slot_commands
from h9s.ingress.certificates import MISSING, CertificateReader
from h9s.ingress.change_tracker import Changes, ChangeTracker
from h9s.ingress.haproxy import HaproxyError
from h9s.ingress.haproxy_config import Contents, ListenOptions, backend_name, render, server_options
from h9s.ingress.htpasswd import PasswordReader, PasswordSource
from h9s.ingress.outside_hosts import LookUp, OutsideHosts, look_up, trusted_authorities

logger = logging.getLogger(__name__)

COMPONENT = "howbe-ingress"
#: Changes within this time are applied together, in seconds.
_BATCH_SECONDS = 0.02
#: The minimum time between two new configurations: each leaves an old worker until its connections have
#: ended.
_RELOAD_SECONDS = 1.0
#: The minimum time between two writes of changed endpoints to disk.
_SAVE_SECONDS = 0.5
_RETRY_SECONDS = 5.0


class LoadBalancer(Protocol):
    """The part of `Haproxy` that the controller uses."""

    @property
    def is_serving(self) -> bool:
        """Whether the load balancer may send requests to any endpoint."""
        ...

    async def configure(self, files: Mapping[str, bytes]) -> None:
        """Switch to a new configuration. A failure is logged and raised as HaproxyError, and then the last
        configuration stays in use."""
        ...

    async def send_commands(self, commands: Sequence[str], for_old_workers: Sequence[str] = ()) -> None:
        """Change the running process, and the workers of its earlier configurations. Raises HaproxyError."""
        ...

    async def save(self, files: Mapping[str, bytes]) -> None:
        """Store the configuration for the next start, without changing the running process. Raises
        HaproxyError."""
        ...

    async def check_certificate(self, bundle: bytes) -> str:
        """Return why a certificate is rejected, or "". Raises HaproxyError if it cannot be checked."""
        ...


class Controller:
    """Applies all changes to one HAProxy."""

    def __init__(
        self,
        client: Client,
        tracker: ChangeTracker,
        balancer: LoadBalancer,
        *,
        listen: ListenOptions,
        class_names: Collection[str],
        node_name: str,
        default_certificate: bytes,
        recorder: EventRecorder,
        on_applied: Callable[[int], None],
        gets_certificates: bool = False,
        look_up: LookUp = look_up,
    ) -> None:
        """Prepare to configure the load balancer.

        `on_applied` is called with the revision up to which all changes of endpoints are applied. With
        `gets_certificates`, a missing Secret is no error, since it is being ordered.
        """
        self._gets_certificates = gets_certificates
        self._clock = client.clock
        self._on_applied = on_applied
        self._tracker = tracker
        self._balancer = balancer
        self._listen = listen
        self._class_names = class_names
        self._default_certificate = default_certificate
        self._recorder = recorder
        self._secrets = ObjectWatches(
            client, node_name=node_name, on_change=lambda _: tracker.mark_rules_changed()
        )
        self._certificates = CertificateReader(self._secrets, balancer.check_certificate)
        self._challenges = ChallengeResponder(
            client, self._secrets, node_name=node_name, class_names=class_names
        )
        self._passwords = PasswordReader(self._secrets)
        self._outside = OutsideHosts(look_up, on_change=tracker.mark_rules_changed)
        #: The next attempt to read certificates that could not be read.
        self._retry: asyncio.TimerHandle | None = None
        #: The current problems, each of which has had its event.
        self._reported: set[Problem] = set()
        self._backends: dict[ServiceBackend, Backend] = {}
        #: The desired server slots, by backend.
        self._slots: dict[str, ServerSlots] = {}
        #: The server slots of the running HAProxy, by backend.
        self._running: dict[str, ServerSlots] = {}
        #: The options of its servers, by backend.
        self._server_options: Mapping[str, str] = {}
        #: The files of the current configuration, rendered without endpoints. None if it is not known.
        self._structure: Mapping[str, bytes] | None = None
        #: Whether the files may differ from `_structure`, so that they must be rendered and compared.
        self._must_configure = True
        #: The earliest time for the next configuration.
        self._next_reload = 0.0
        #: Whether the last configuration failed. The balancer reports that until it accepts one, so it gets
        #: one even if nothing differs from the configuration that it runs.
        self._has_failed = False
        #: The endpoints in the configuration on disk.
        self._saved: Mapping[str, ServerSlots] = {}
        #: The earliest time to write the endpoints to disk again.
        self._next_save = 0.0
        #: The current routing rules; None before the first time.
        self.rules: Rules | None = None
        #: Set whenever `rules` change.
        self.rules_changed = asyncio.Event()

    async def run(self) -> NoReturn:
        """Apply each change, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._secrets.run(), name="certificates")
            group.create_task(self._challenges.run(), name="challenges")
            group.create_task(self._outside.run(), name="outside hosts")
            group.create_task(self._keep_syncing(), name="configuration")
        raise AssertionError("these tasks do not end")

    def handle_restart(self) -> None:
        """Send a new configuration, because HAProxy has restarted with its last one."""
        self._reset()
        self._tracker.changed.set()

    def hosts_in_service(self) -> set[str] | None:
        """Return the addresses to which the running HAProxy sends new requests, or None if not known."""
        if self._structure is None:
            return None
        hosts = set[str]()
        for slots in self._running.values():
            hosts.update(address.host for address in slots.addresses if address is not None)
        return hosts

    def _reset(self) -> None:
        self._structure = None
        self._must_configure = True
        self._running = {}

    async def _keep_syncing(self) -> NoReturn:
        await self._tracker.wait_for_sync()
        while True:
            delays = (await self._sync(), self._tracker.seconds_to_next_change())
            wait = min((delay for delay in delays if delay is not None), default=None)
            await is_set_within(self._tracker.changed, wait)
            await asyncio.sleep(_BATCH_SECONDS)

    async def _sync(self) -> float | None:
        """Apply all changes. Return the seconds after which to continue, or None to continue after the next
        change."""
        revision = self._tracker.endpoint_revision
        changes = self._tracker.take_changes()
        if changes.rules or self.rules is None:
            await self._update_rules()
        assert self.rules is not None
        changed = self._update_backends(self.rules, changes)
        is_complete = False
        try:
            is_complete = await self._send_endpoints(changed)
        except HaproxyError as error:
            logger.error("%s", error.message)
            # A new configuration corrects what the commands could not.
            self._reset()
        if not self._balancer.is_serving:
            # Starting it takes a second or two, for which a pod that is to stop should not wait.
            self._on_applied(revision)
        try:
            wait = await self._configure(self.rules)
        except HaproxyError:
            # The balancer reports that itself.
            wait = _RETRY_SECONDS
        # Removed endpoints are gone if the commands have dropped them all (`is_complete`), or if HAProxy's
        # configuration is current (`wait` is None).
        has_dropped_removed_endpoints = self._structure is not None and (is_complete or wait is None)
        if has_dropped_removed_endpoints or not self._balancer.is_serving:
            # No removed endpoint gets requests any more; new ones may still have to wait.
            self._on_applied(revision)
        return await self._save(self.rules) if wait is None else wait

    def _update_backends(self, rules: Rules, changes: Changes) -> list[str]:
        """Update the backends and their slots. Return the names of those whose endpoints changed."""
        services = self._tracker.services
        for service_backend in self._backends.keys() - rules.backends:
            del self._backends[service_backend], self._slots[backend_name(service_backend)]
            self._must_configure = True
        changed = []
        for service_backend in rules.backends:
            key = (service_backend.namespace, service_backend.service)
            before = self._backends.get(service_backend)
            if not service_backend.namespace:
                # A backend without a namespace is a sign-in service outside the cluster.
                hosts = self._outside.addresses.get(service_backend.service, ())
                backend = Backend(tuple(Address(host, service_backend.port) for host in hosts))
                if backend == before:
                    continue
            elif (service := services.get(*key)) and (before is None or key in changes.services):
                backend = backend_of(
                    service,
                    service_backend.port,
                    self._tracker.slices_of(key),
                    awaits_replacement=self._tracker.awaits_replacement(key),
                )
            else:
                continue
            name = backend_name(service_backend)
            # HAProxy may still have the slots of a backend that was removed for a moment.
            slots = self._slots.get(name) or self._running.get(name, ServerSlots())
            self._backends[service_backend] = backend
            self._slots[name] = slots.with_addresses(backend.addresses, is_waiting=backend.is_waiting)
            changed.append(name)
            if (
                before is None
                or before.static_options != backend.static_options
                or len(slots.addresses) != len(self._slots[name].addresses)
            ):
                self._must_configure = True
        return changed

    async def _send_endpoints(self, changed: Sequence[str]) -> bool:
        """Update the endpoints of the running HAProxy. Return False if removed endpoints still get requests,
        because all new ones have to wait for a new configuration."""
        updated: dict[str, ServerSlots] = {}
        is_complete = True
        for name in changed:
            if (running := self._running.get(name)) is not None:
                possible = self._slots[name].applicable_to(running)
                # Commands must not leave a backend without endpoints, unless it really has none.
                if any(possible.addresses) or not any(self._slots[name].addresses):
                    updated[name] = possible
                else:
                    is_complete = False
        commands, for_old_workers = [], []
        for name, slots in updated.items():
            running = self._running[name]
            commands += slot_commands(name, running, slots)
            for_old_workers += old_worker_commands(name, running, slots, self._server_options[name])
        await self._balancer.send_commands(commands, for_old_workers)
        self._running |= updated
        return is_complete

    async def _configure(self, rules: Rules) -> float | None:
        """Load a new configuration if it is needed and allowed now. Return the seconds until it is allowed,
        or None if HAProxy's configuration is current. Raises HaproxyError."""
        if not self._must_configure:
            return None
        contents = self._contents(rules)
        empty = {name: slots.emptied() for name, slots in self._slots.items()}
        structure = render(contents, empty, self._listen)
        if structure != self._structure or self._has_failed:
            wait = self._next_reload - self._clock.monotonic()
            if wait > 0:
                return wait
            self._next_reload = self._clock.monotonic() + _RELOAD_SECONDS
            running = dict(self._slots)
            # This stays set if `configure` raises.
            self._has_failed = True
            await self._balancer.configure(render(contents, running, self._listen))
            self._has_failed = False
            self._structure, self._running, self._saved = structure, running, dict(running)
            self._server_options = server_options(contents)
            logger.info("%d routes to %d services", len(rules.routes), len(self._backends))
        self._must_configure = False
        self._challenges.mark_applied()
        return None

    async def _save(self, rules: Rules) -> float | None:
        """Write the current endpoints into the configuration on disk, for a HAProxy that starts while the
        apiservers are unavailable. Return the seconds after which to continue, or None to continue after the
        next change."""
        # Such a HAProxy must not hold requests, because nothing would tell it when to stop.
        running = {
            name: replace(slots, is_waiting=False) if slots.is_waiting else slots
            for name, slots in self._running.items()
        }
        if self._structure is None or running == self._saved:
            return None
        wait = self._next_save - self._clock.monotonic()
        if wait > 0:
            return wait
        self._next_save = self._clock.monotonic() + _SAVE_SECONDS
        try:
            await self._balancer.save(render(self._contents(rules), running, self._listen))
        except HaproxyError as error:
            logger.error("%s", error.message)
            return _RETRY_SECONDS
        self._saved = running
        return None

    def _contents(self, rules: Rules) -> Contents:
        bundles, challenges = self._certificates.bundles, self._challenges.answers
        verifies = any(service_backend.protocol == VERIFIED for service_backend in self._backends)
        return Contents(
            rules,
            self._backends,
            bundles,
            self._default_certificate,
            challenges=challenges,
            users=self._passwords.users,
            authorities=trusted_authorities() if verifies else b"",
        )

    async def _update_rules(self) -> None:
        rules = rules_of(
            self._tracker.ingresses.items(),
            self._tracker.classes.items(),
            self._tracker.services.snapshot(),
            names=self._class_names,
            namespaces=self._tracker.namespaces.items(),
            domain=self._tracker.cluster_domain,
        )
        problems = [
            *rules.problems,
            *await self._read_certificates(rules),
            *await self._read_passwords(rules),
            *self._look_up_hosts(rules),
        ]
        problems += self._unmet_wishes(rules)
        await self._challenges.read()
        self.rules = rules
        self._must_configure = True
        self.rules_changed.set()
        metrics.ROUTES.set(sum(service_backend is not None for service_backend in rules.routes.values()))
        metrics.PROBLEMS.set(len(problems))
        self._report(problems)

    def _unmet_wishes(self, rules: Rules) -> Iterator[Problem]:
        """Yield a problem for the Ingresses that nobody serves, and for those that ask for larger headers
        than this machine allows."""
        classes = list(self._tracker.classes.items())
        names = {*self._class_names, *announced_classes(self._tracker.nodes.items())}
        for ingress in self._tracker.ingresses.items():
            for found in why_unserved(ingress, classes, names):
                yield Problem((ingress.metadata.namespace, ingress.metadata.name), "NotServed", found.message)
        most = self._listen.most_header_bytes
        message = f"proxy-buffer-size: headers are limited to {most >> 10}k; --max-header-size raises that"
        asking = {one.ingress for one in rules.origins.values() if one.annotations.header_bytes > most}
        yield from (Problem(key, "HeadersLimited", message) for key in sorted(asking))

    async def _read_certificates(self, rules: Rules) -> list[Problem]:
        """Read the certificates that the rules refer to, and return their errors."""
        # The order is reversed so that, of several Ingresses with one Secret, the first gets its errors.
        named = {certificate.secret: certificate.ingress for certificate in reversed(rules.certificates)}
        errors = await self._certificates.read(named)
        if self._retry is not None:
            self._retry.cancel()
        if self._certificates.is_incomplete:
            loop = asyncio.get_running_loop()
            self._retry = loop.call_later(_RETRY_SECONDS, self._tracker.mark_rules_changed)
        problems = []
        for secret, error in errors.items():
            message = f"secret {secret[1]!r}: {error}"
            ingress = self._tracker.ingresses.get(*named[secret])
            if error == MISSING and self._gets_certificates and ingress is not None:
                if not (annotation := opt_out_of(ingress)):
                    continue
                message += f"; h9s gets no certificate because of the annotation {annotation}"
            problems.append(Problem(named[secret], "BadCertificate", message))
        return problems

    async def _read_passwords(self, rules: Rules) -> list[Problem]:
        """Read the passwords that the rules refer to, and return their errors."""
        named = {
            origin.ingress: PasswordSource(origin.ingress[0], auth.secret, auth.is_map)
            for origin in rules.origins.values()
            if (auth := origin.annotations.backend.auth)
        }
        errors = await self._passwords.read(set(named.values()))
        problems = []
        for ingress, source in named.items():
            if source in errors:
                effect = "" if self._passwords.users.get(source) else "; all requests get 503"
                problems.append(
                    Problem(ingress, "BadAuthSecret", f"secret {source.name!r}: {errors[source]}{effect}")
                )
        return problems

    def _look_up_hosts(self, rules: Rules) -> list[Problem]:
        """Follow the names of sign-in services outside the cluster, and return their errors."""
        origins = rules.origins.values()
        named = {(one.ingress, one.asks.service) for one in origins if one.asks and not one.asks.namespace}
        self._outside.follow({host for _, host in named})
        hint = "a Service is named NAME.NAMESPACE.svc"
        return [
            Problem(ingress, "BadAuthURL", f"auth-url: {host}: {error}; all requests get 500 ({hint})")
            for ingress, host in sorted(named)
            if (error := self._outside.errors.get(host))
        ]

    def _report(self, problems: Sequence[Problem]) -> None:
        for problem in problems:
            ingress = self._tracker.ingresses.get(*problem.ingress)
            if problem not in self._reported and ingress is not None:
                self._recorder.record(ingress, "Warning", problem.reason, problem.message)
        self._reported = set(problems)
