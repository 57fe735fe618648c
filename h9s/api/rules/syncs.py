"""Rules for Syncs."""

from __future__ import annotations

import re

from h9s._pb.sync_pb2 import Sync
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.stacks import syncs
from h9s.errors import FieldCode

#: Stricter than git-check-ref-format(1): no such name is an option, a pattern or a refspec.
_BRANCH = re.compile(r"(?!.*(\.\.|//|/\.|\.lock(/|$)|[/.]$))\w[\w./+@#=,-]{0,249}")


@rules.defaults
def sync_defaults(sync: Sync) -> None:
    """Set the interval and the time limit."""
    sync.spec.interval_seconds = sync.spec.interval_seconds or 60
    sync.spec.timeout_seconds = sync.spec.timeout_seconds or 60


@rules.spec
def sync_errors(sync: Sync) -> check.FieldErrors:
    """Return the errors in a Sync's spec."""
    spec, (namespace, name) = sync.spec, syncs.account_of(sync)
    errors = [
        *check.parses("spec.url", spec.url, syncs.remote_of),
        *check.relative_path("spec.path", spec.path, needed=False),
        *check.if_set(check.dns_label, "spec.namespace", spec.namespace),
        *check.between("spec.intervalSeconds", spec.interval_seconds, 10, 86400),
        *check.between("spec.timeoutSeconds", spec.timeout_seconds, 1, 900),
    ]
    if spec.branch and not _BRANCH.fullmatch(spec.branch):
        errors += check.error("spec.branch", "must be the name of a branch, such as main or release/1.2")
    if check.dns_label("", namespace) or check.subdomain("", name):
        errors += check.error("spec.serviceAccount", "must name a service account as NAMESPACE:NAME")
    return errors


@rules.update
def sync_update_errors(new: Sync, old: Sync) -> check.FieldErrors:
    """Refuse a change of the account.

    The status says what may be pruned, so it must not come under other rights.
    """
    is_same = new.spec.service_account == old.spec.service_account
    return (
        []
        if is_same
        else check.error(
            "spec.serviceAccount", "cannot be changed: remove the sync, and add it again", FieldCode.IMMUTABLE
        )
    )
