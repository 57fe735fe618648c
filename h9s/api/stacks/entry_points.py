"""Which entry points of other stacks' Traefiks the Ingress of a router is on. Pure.

A deploy knows that from the Compose file, and notes it on the Ingress. An Ingress from h9s 0.4.0 or from
`stack deploy --print` has no such note. Its entry points are read from the labels of the stack's workloads.
These tell less: they lack labels with long names, and do not show that Ingresses replace a Traefik.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.docker_view_pb2 import StackProxy
from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.ingress_backends import service_keys_of
from h9s.api.stacks.stack_names import object_name
from h9s.syntax import names

#: On the Ingress of a stack: the entry points that its router names, separated by commas. It is `(default)`
#: if the router names none, and `(own)` if the stack has a Traefik of its own. A deploy writes it.
ENTRY_POINTS = "h9s.io/entry-points"
_DEFAULT, _OWN = "(default)", "(own)"
_RULE_LABEL = re.compile(r"traefik\.http\.routers\.([^.]+)\.rule")

Workload: TypeAlias = Deployment | DaemonSet | Job


class EntryPointProtection(NamedTuple):
    """What an entry point of a stack's Traefik asks of every request."""

    entry_point: str
    stack: str
    #: The clients that may pass, separated by commas; "" if it asks for more than an Ingress can check.
    source_ranges: str

    @property
    def name(self) -> str:
        """What `--harmless-middlewares` calls it, such as `web@edge`."""
        return f"{self.entry_point}@{self.stack}"


def protections_for_router(
    proxies: Iterable[StackProxy], entry_points: Sequence[str], waived: Collection[str]
) -> Iterator[EntryPointProtection]:
    """Yield the protections that apply to a router of another stack.

    `entry_points` are those that the router names. If it names none, it uses the default ones. `waived` has
    the names in its stack's option `--harmless-middlewares`.
    """
    for proxy in proxies:
        for guard in proxy.guards:
            protection = EntryPointProtection(guard.entry_point, proxy.stack, guard.source_ranges)
            is_used = (guard.entry_point in entry_points) if entry_points else guard.is_default
            if is_used and protection.name not in waived:
                yield protection


def annotation_value(entry_points: Sequence[str], *, has_own_traefik: bool) -> str:
    """Return the value of `ENTRY_POINTS` for a router that names these entry points."""
    if has_own_traefik:
        return _OWN
    return ",".join(entry_points) or _DEFAULT


def entry_points_of(ingress: Ingress, workloads: Iterable[Workload]) -> list[str] | None:
    """Return the entry points that the router of an Ingress names. An empty list stands for the default ones.

    Returns None if the router uses its own stack's Traefik, or if its entry points are in doubt. `workloads`
    are those of the Ingress's stack.
    """
    value = ingress.metadata.annotations.get(ENTRY_POINTS)
    if value == _OWN:
        return None
    labelled = _from_labels(ingress, workloads)
    if value is None:
        return labelled
    noted = [] if value == _DEFAULT else split_list(value)
    if labelled is not None and labelled != noted:
        # One of them is out of date: 0.4.0 has deployed the stack since, or a workload was rolled back.
        return None
    return noted


def split_list(text: str) -> list[str]:
    """Return the entries of a list with commas."""
    return [each.strip() for each in text.split(",") if each.strip()]


def _from_labels(ingress: Ingress, workloads: Iterable[Workload]) -> list[str] | None:
    """Return the entry points of the router that the Ingress is named after, or None if they are in doubt."""
    values = set()
    for labels in map(_compose_labels, workloads):
        for label in labels:
            rule = _RULE_LABEL.fullmatch(label)
            if rule is None or not _is_named_after(ingress, rule[1]):
                continue
            wanted = f"traefik.http.routers.{rule[1]}.entrypoints"
            if names.label_key_problem(wanted):
                # The router may have this label, but no workload can: its name is too long.
                return None
            values.add(labels.get(wanted, "").lower())
    return split_list(values.pop()) if len(values) == 1 else None


def _compose_labels(workload: Workload) -> dict[str, str]:
    """Return the labels of a workload's service, with names in lower case. Those under `deploy` are on the
    workload itself, and win over those of the container, which are on its template."""
    found = {}
    for metadata in (workload.spec.template.metadata, workload.metadata):
        for key, value in (*metadata.labels.items(), *metadata.annotations.items()):
            found[key.lower()] = value
    return found


def _is_named_after(ingress: Ingress, router: str) -> bool:
    """Return whether a deploy gives the Ingress of this router that name.

    The name is `SERVICE-ROUTER`, or only `ROUTER` if both are called the same. A hash follows if the router
    needs several Ingresses.
    """
    router = object_name(router)
    for _, service in service_keys_of(ingress):
        stem = router if router == service else f"{service}-{router}"
        if re.fullmatch(rf"{re.escape(stem)}(-[0-9a-f]{{8}})?", ingress.metadata.name):
            return True
    return False
