"""The text of docs/reference/access.md, and its tables as data. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tools.reference.sources import ROOT

PAGE = ROOT / "docs/reference/access.md"

CALLERS = ("nobody", "foreign", "expired", "revoked", "node", "viewer", "editor", "admin")
YES, FORBIDDEN, UNAUTHENTICATED, TLS = "yes", "403", "401", "TLS"

API_PORT = "gRPC: methods of the API port"
OBJECTS = "gRPC: objects"
JOIN_PORT = "gRPC: the join port"
HOWBELET = "gRPC: a howbelet's port"
PATHS = "REST: paths"
NAMESPACED = "REST: resources in a namespace"
CLUSTER_WIDE = "REST: resources of the whole cluster"


class Call(NamedTuple):
    """A request, by its table and the words in the first two columns."""

    table: str
    target: str
    action: str


class Entry(NamedTuple):
    """A call with what it needs, and with the outcome for each of `CALLERS`."""

    call: Call
    needs: str
    outcomes: tuple[str, ...]


_INTRODUCTION = """\
# Who may call what

What eight callers get from each gRPC method and REST route of a cluster with the
[default roles](../security.md#roles). The tables come from the code that decides.
A test makes the calls against real servers and compares the answers with this page.

Each call is about the namespace `shop` and, if it names one, an object that does not belong to the caller.
Refusals of `admin` are things that nobody may do by hand.

| caller | certificate |
|---|---|
| nobody | none, and no token |
| foreign | an administrator's, of another cluster |
| expired | an administrator's, expired |
| revoked | that of a deleted User, whose binding to `cluster-admin` is still there |
| node | a node's |
| viewer | that of a user who is bound to `view` in `shop` |
| editor | that of a user who is bound to `edit` in another namespace |
| admin | an administrator's |

| outcome | meaning |
|---|---|
| yes | allowed; the call can still fail for another reason |
| 403 | HTTP 403, or `PERMISSION_DENIED` |
| 401 | HTTP 401, or `UNAUTHENTICATED` |
| TLS | the server ends the handshake |

### Resources of h9s.io

Roles name these resources, which only h9s has, in the API group `h9s.io`.

| resource | verbs | needed for |
|---|---|---|
| `history` | `get` | `history`, `undo`, `diff` and `--at`, beside the right to read the kind. Without it, \
reads reach back 10 minutes at most |
| `secrethistory` | `get` | past values of Secrets |
| `clusterstatus` | `get` | `cluster status`; every user has it |
| `backups`, `jointokens`, `upgrades` | `create` | saving a state snapshot, which has all objects; \
adding workers; upgrading machines |
| `backuptargets`, `clusterbackups`, `backuprestores` | all | `howbectl backup`. Who writes targets or \
restores can get all data of the cluster |
| `identityproviders` | `update` | `howbectl oidc`, beside the right to write its Secret. Whoever has it can \
be any user of the provider, in any group but the system's |
| `replicas` | `create`, `update`, `delete` | adding, promoting and removing a replica of the control \
plane |
| `users`, `clusternetworks`, `clustersettings` | all | managing them; `users/certificate` and \
`users/token` give credentials |
| `maintenances` | all | `howbectl cluster reboot` and `drill`. Writing them, or the reboot window, also \
needs all rights of `cluster-admin` |
| `syncs` | all | `howbectl sync`. Writing one also needs `impersonate` on its service account, and `get` on \
its Secret. The servers connect to any host that it names |
| `loadedimages` | all | `howbectl image`. Whoever writes them decides what the pods of all namespaces run \
|

### Roles for programs and commands

Beside those for people, there are the ClusterRoles `system:monitoring` (`/metrics` and health),
`system:auth-delegator` (checking tokens and permissions) and those of [a second
scheduler](../extending.md#a-second-scheduler).

A command of howbectl needs the verbs that kubectl needs for it. `describe` leaves out what you may not list,
and says so. `apply --prune` warns of such kinds and leaves them, and `delete` waits only if you may `list`
and `watch`.
"""
#: By title: the headings of the first two columns, and the text before the table.
_TABLES = {
    API_PORT: (
        "service",
        "methods",
        "`needs` is the permission of a user. The heartbeats are for the calling node.",
    ),
    OBJECTS: (
        "kinds",
        "calls",
        "Calls in capitals are operations, of `Commit` and of `CommitStream`. `Get` and `CHECK` need `get`\n"
        "on the kind; `List`, `Watch`, `CREATE`, `UPDATE` and `DELETE` the verb of that name;\n"
        "`UPDATE_OWNERS` needs `patch`, `UPDATE_STATUS` needs `update` on the subresource `status`, and\n"
        "`EVICT` needs `create` on `pods/eviction`. `Revisions` and `Diff` need `get` (without a name,\n"
        "`list`), and `get` on `history.h9s.io`. `Widget` is a custom kind, and `*` all kinds at once.\n"
        "A node [may do more](../security.md#fixed-roles) with its own Node and pods, and what they use. "
        "In the status of a ReplicatedVolume it can change nothing unless it has a copy, or reports one "
        "after a restore.",
    ),
    JOIN_PORT: ("service", "methods", "This port asks for no certificate: only the join token counts."),
    HOWBELET: (
        "service",
        "methods",
        "Users reach containers only through the apiservers. A howbelet knows no Users, so it refuses a\n"
        "revoked one like any other.",
    ),
    PATHS: (
        "paths",
        "verbs",
        "A user needs the verb on the path (`nonResourceURLs`). A gateway shows discovery and OpenAPI to\n"
        "all fixed roles. `wardle.example.com` is the group of an APIService. `/ui/` stands for all files\n"
        "of the web page. At `/ui/session`, only the code of a sign-in link or the session's token counts.\n"
        'A program signs in with `POST /ui/session` and `{"code": "…"}`, the link\'s last part, and gets\n'
        "`token` and `expirationTimestamp`. `DELETE /ui/session` with that token signs out.\n"
        "`/ui/provider` names the OpenID Connect provider; anybody may `POST` the steps of signing in there.",
    ),
    NAMESPACED: (
        "resources",
        "verbs",
        "A user needs the verb on the resource; `exec`, `attach` and `portforward` need `create` also for\n"
        "`get`. A row holds for all versions. `widgets` are of a custom kind, `flunders` of an APIService.",
    ),
    CLUSTER_WIDE: (
        "resources",
        "verbs",
        "Resources without a namespace, and lists and watches of all namespaces. A user needs the verb on\n"
        "the resource from a ClusterRoleBinding. A RoleBinding is enough for the Namespace that it is in.",
    ),
}


def render(entries: Iterable[Entry]) -> str:
    """The page. Raises ValueError if two entries of a call differ."""
    by_call: dict[Call, Entry] = {}
    for entry in entries:
        if by_call.setdefault(entry.call, entry) != entry:
            raise ValueError(f"{entry} contradicts {by_call[entry.call]}")
    lines = [_INTRODUCTION]
    for title, (targets, actions, text) in _TABLES.items():
        own = [entry for entry in by_call.values() if entry.call.table == title]
        headings = [targets, actions, *(["needs"] if any(entry.needs for entry in own) else []), *CALLERS]
        lines += [f"## {title}", "", text, "", _line(headings), "|---" * len(headings) + "|", *_rows(own), ""]
    return "\n".join(lines)


def parse(page: str) -> dict[Call, dict[str, str]]:
    """The outcomes of each call on the page, by caller. Raises ValueError if a call is there twice."""
    calls: dict[Call, dict[str, str]] = {}
    for section in page.split("\n## ")[1:]:
        title, *lines = section.splitlines()
        headings, _, *rows = (line.strip("| ").split(" | ") for line in lines if line.startswith("|"))
        for row in rows:
            cells = dict(zip(headings, row, strict=True))
            for target in re.findall("`(.+?)`", row[0]):
                for action in re.findall("`(.+?)`", row[1]):
                    if (call := Call(title, target, action)) in calls:
                        raise ValueError(f"{call} is on the page twice")
                    calls[call] = {caller: cells[caller].strip("*") for caller in CALLERS}
    return calls


def _rows(entries: Iterable[Entry]) -> Iterator[str]:
    """One row for all targets that have the same actions with the same outcomes."""
    actions: dict[tuple[str, str, tuple[str, ...]], list[str]] = {}
    for call, needs, outcomes in entries:
        actions.setdefault((call.target, needs, outcomes), []).append(call.action)
    rows: dict[tuple[tuple[str, ...], str, tuple[str, ...]], list[str]] = {}
    for (target, needs, outcomes), names in actions.items():
        rows.setdefault((tuple(names), needs, outcomes), []).append(target)
    for (shared, needs, outcomes), targets in rows.items():
        marked = [f"**{each}**" if each == YES else each for each in outcomes]
        yield _line([_code(sorted(targets)), _code(shared), *([needs] if needs else []), *marked])


def _line(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
