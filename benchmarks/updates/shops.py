"""Deploys and updates the shop with h9s and with Docker Compose, while a customer writes to it.

All methods block, and raise H9sError if something does not happen that the measurement depends on.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from benchmarks.updates.places import Deployer, Place
from cluster.lab.bare.volume_cluster import TIMEOUT
from cluster.shop import releases
from cluster.shop.customer import Customer
from cluster.shop.releases import CLAIM, STACK
from h9s.api.stacks import updates
from h9s.api.volumes import snapshot_groups
from h9s.api.volumes.replication import REPLICATED
from h9s.api.volumes.snapshots import FAILED, READY
from h9s.clock import SystemClock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import H9sError, TimeoutExpiredError

_CLOCK = SystemClock()
#: A request that is not answered in this time has failed.
_ANSWER_SECONDS = 30.0
#: So many writes before and after an update show that the shop runs steadily.
_STEADY_WRITES = 10
#: Seven of these products fit into a page of PostgreSQL. Their text can be compressed to half its size.
_PRODUCTS_PER_MEGABYTE = 1e6 / 8192 * 7
_DESCRIPTION = "encode(gen_random_bytes(500), 'hex')"


@dataclass(frozen=True)
class Refusal:
    """What a customer has seen of an update that was refused after so many `seconds`."""

    failed_requests: int
    confirmed_requests: int
    pause: float
    seconds: float


class _Shop:
    """What both programs have in common: the current images, and how a pause is measured."""

    def __init__(self, place: Place, deployer: Deployer) -> None:
        self.place, self._deployer = place, deployer
        self._version = self._build = 1
        self._web = releases.publish_application(place.registry, self._version)
        self._db = releases.publish_database(place.registry, self._build)
        #: How long the command of the last update took.
        self.deploy_seconds = 0.0

    def _release(self, service: str) -> None:
        """Publish the next image of the service."""
        if service == "web":
            self._version += 1
            self._web = releases.publish_application(self.place.registry, self._version)
        else:
            self._build += 1
            self._db = releases.publish_database(self.place.registry, self._build)

    def _write_file(self, web: str, update: Mapping[str, object], size: str = "1g") -> None:
        text = releases.compose_file(web, self._db, port=self._deployer.address[1], update=update, size=size)
        self._deployer.shell(f"printf %s {shlex.quote(text)} >compose.yaml")

    def _run(self, arguments: str) -> str:
        return self._deployer.shell(f"{self._deployer.command} {arguments}")

    def _pause_during(self, arguments: str) -> float:
        """Run the command of an update, and return the longest time without a confirmed write."""
        with self._steady_customer() as customer:
            begin = _CLOCK.monotonic()
            self._run(arguments)
            self.deploy_seconds = _CLOCK.monotonic() - begin
            _wait(lambda: customer.version == str(self._version), f"version {self._version} to answer")
            customer.await_commits(_STEADY_WRITES)
            return customer.longest_pause(begin)

    @contextmanager
    def _customer(self) -> Iterator[Customer]:
        customer, interval = Customer(self.place.client, self._deployer.address), self.place.interval
        with customer.recording(interval, _ANSWER_SECONDS, retry_seconds=interval):
            yield customer

    @contextmanager
    def _steady_customer(self) -> Iterator[Customer]:
        """Yield a customer whose writes are being confirmed. None of them may be lost in the block."""
        with self._customer() as customer:
            customer.await_commits(_STEADY_WRITES)
            yield customer
        if lost := customer.missing_rows():
            raise H9sError(f"the shop has lost the confirmed orders {lost}")


class ComposeShop(_Shop):
    """The shop under Docker Compose."""

    def __init__(self, place: Place) -> None:
        super().__init__(place, place.compose)
        self._project = f"--project-name h9s-bench-{place.compose.address[1]}"

    def open(self) -> None:
        """Deploy the first version."""
        self._write_file(self._web, {})
        self._run(f"{self._project} up -d")

    def update(self, service: str) -> float:
        """Give the service a new image, which is pulled beforehand. Return the pause."""
        self._release(service)
        self._write_file(self._web, {})
        self._run(f"{self._project} pull --quiet {service}")
        return self._pause_during(f"{self._project} up -d")

    def remove(self) -> None:
        """Remove the containers, the network and the volume."""
        self._run(f"{self._project} down --volumes")


class H9sShop(_Shop):
    """The shop as a stack. Its volume has room for a database of so many `megabytes`."""

    def __init__(self, place: Place, megabytes: int) -> None:
        super().__init__(place, place.howbectl)
        self._size = f"{megabytes * 3 // 2 + 500}m"

    def open(self) -> None:
        """Deploy the first version."""
        self._write_file(self._web, {}, self._size)
        self._run(f"stack deploy {STACK}")
        self._await_rest()

    def fill(self, megabytes: int) -> float:
        """Add so much data, and return the megabytes that the database then has."""
        products = f"generate_series(1, {round(megabytes * _PRODUCTS_PER_MEGABYTE)})"
        self._sql(
            # Otherwise the log of this one statement would double the size of the volume.
            "ALTER SYSTEM SET max_wal_size = '128MB'",
            "SELECT pg_reload_conf()",
            "CREATE EXTENSION pgcrypto",
            f"INSERT INTO shop_product (sold, description) SELECT 0, {_DESCRIPTION} FROM {products}",
            # Otherwise PostgreSQL would do this by itself, during a measurement.
            "VACUUM (FREEZE, ANALYZE) shop_product",
            "CHECKPOINT",
        )
        return int(self._sql("SELECT pg_database_size('postgres')")) / 1e6

    def update(self, service: str, *, checkpoint: bool) -> float:
        """Give the service a new image, which the deploy has to pull. Return the pause."""
        self._release(service)
        self._write_file(self._web, {} if checkpoint else {"checkpoint": False}, self._size)
        earlier = self._checkpoints()
        pause = self._pause_during(f"stack deploy {STACK}")
        self._await_rest()
        if checkpoint:
            self._require_new_checkpoint(earlier)
        return pause

    def try_wrong_tag(self) -> Refusal:
        """Deploy a tag that the registry does not have."""
        self._write_file(f"{self._web}-mistyped", {}, self._size)
        return self._await_refusal("", updates.IMAGES)

    def try_broken_release(self) -> Refusal:
        """Deploy a version whose migration fails, with a rehearsal."""
        self._write_file(self._broken_release(), {}, self._size)
        return self._await_refusal("--rehearse", updates.REHEARSAL)

    def break_and_roll_back(self) -> float:
        """Let a migration fail half way on the real data. Return the seconds from the start of the rollback
        to the next confirmed write."""
        self._write_file(self._broken_release(), {}, self._size)
        earlier = self._checkpoints()
        self._run(f"stack deploy --detach {STACK}")
        renamed = "SELECT count(*) FROM information_schema.columns WHERE column_name = 'serial'"
        _wait(lambda: self._sql(renamed).strip() == "1", "the migration to rename a column")
        self._await_rest()
        self._require_new_checkpoint(earlier)

        with self._customer() as customer:
            begin = _CLOCK.monotonic()
            self._run(f"stack rollback {STACK} --with-data --yes")
            customer.await_commits(_STEADY_WRITES)
        self._run(f"delete pvc -n {STACK} -l {snapshot_groups.KEPT_FOR}")
        self._await_rest()
        return customer.recovery(begin)

    def _broken_release(self) -> str:
        return releases.publish_application(self.place.registry, self._version, broken=True)

    def _await_refusal(self, options: str, step: str) -> Refusal:
        with self._steady_customer() as customer:
            begin, failures, commits = _CLOCK.monotonic(), customer.failures, len(customer.commits)
            said = self._run(f"stack deploy {options} {STACK} 2>&1 || true")
            seconds = _CLOCK.monotonic() - begin
            customer.await_commits(_STEADY_WRITES)
            pause = customer.longest_pause(begin)
        steps = [each["spec"].get("refusal", {}).get("step") for each in self._list("stackupdates")]
        if steps != [step]:
            raise H9sError(f"the deploy was not refused at the step {step}:\n{said}")
        self._await_rest()
        return Refusal(customer.failures - failures, len(customer.commits) - commits, pause, seconds)

    def _await_rest(self) -> None:
        """Wait for what goes on after a deploy, so that it does not slow down the next one."""

        def is_at_rest() -> bool:
            if not _phases(self._list("snapshotgroups")) <= {READY, FAILED}:
                return False
            if "Terminating" in _phases(self._list("namespaces")):
                return False
            return _phases(self._list("replicatedvolumes")) <= {REPLICATED}

        _wait(is_at_rest, "the snapshots to be saved, and the volumes to be replicated")

    def _checkpoints(self) -> dict[str, Any]:
        """Return the status of each checkpoint by its uid."""
        groups = self._list("snapshotgroups")
        return {each["metadata"]["uid"]: each["status"] for each in groups if "checkpoint" in each["spec"]}

    def _require_new_checkpoint(self, earlier: Mapping[str, Any]) -> None:
        """An update goes on if its checkpoint fails, and would then seem to be fast."""
        new = [status for uid, status in self._checkpoints().items() if uid not in earlier]
        volumes = [(each["claimName"], each["state"]) for status in new for each in status.get("volumes", ())]
        if volumes != [(CLAIM, snapshot_groups.SAVED)]:
            raise H9sError(f"the update has not saved the volume {CLAIM}: {new}")

    def _list(self, resource: str) -> list[Any]:
        return list(json.loads(self._run(f"get {resource} -n {STACK} -o json"))["items"])

    def _sql(self, *statements: str) -> str:
        command = ["psql", "-Atq", "-v", "ON_ERROR_STOP=1", *(f"--command={each}" for each in statements)]
        return self._run(f"exec -n {STACK} deployment/db -- {shlex.join(command)}")


def _phases(objects: list[Any]) -> set[str]:
    return {each.get("status", {}).get("phase", "") for each in objects}


def _wait(condition: Callable[[], bool], what: str) -> None:
    if not becomes_true(condition, timeout=TIMEOUT, interval=0.5):
        raise TimeoutExpiredError(f"waited {TIMEOUT:.0f} s for {what}")
