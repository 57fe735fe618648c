"""Rules for Syncs."""

from __future__ import annotations

import re

from h9s._pb.sync_pb2 import Sync
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.stacks import syncs
from h9s.errors import FieldCode

#: This is stricter than git-check-ref-format(1), so that git cannot read the name of a branch as an option,
#: a pattern or a refspec.
_BRANCH = re.compile(r"(?!.*(\.\.|//|/\.|\.lock(/|$)|[/.]$))\w[\w./+@#=,-]{0,249}")
_DEFAULT_INTERVAL_SECONDS = 60
_DEFAULT_TIMEOUT_SECONDS = 60
_INTERVAL_SECONDS_RANGE = (10, 86400)
_TIMEOUT_SECONDS_RANGE = (1, 900)


@rules.defaults
def sync_defaults(sync: Sync) -> None:
    """Set the interval and the time limit."""
    sync.spec.interval_seconds = sync.spec.interval_seconds or _DEFAULT_INTERVAL_SECONDS
    sync.spec.timeout_seconds = sync.spec.timeout_seconds or _DEFAULT_TIMEOUT_SECONDS


@rules.spec
def sync_errors(sync: Sync) -> check.FieldErrors:
    """Return the errors in a Sync's spec."""
    spec = sync.spec
    namespace, name = syncs.account_of(sync)
    errors = [
        *check.parses("spec.url", spec.url, syncs.remote_of),
        *check.relative_path("spec.path", spec.path, needed=False),
        *check.if_set(check.dns_label, "spec.namespace", spec.namespace),
        *check.between("spec.intervalSeconds", spec.interval_seconds, *_INTERVAL_SECONDS_RANGE),
        *check.between("spec.timeoutSeconds", spec.timeout_seconds, *_TIMEOUT_SECONDS_RANGE),
    ]
    if spec.branch and not _BRANCH.fullmatch(spec.branch):
        errors += check.error("spec.branch", "must be the name of a branch, such as main or release/1.2")
    if check.dns_label("", namespace) or check.subdomain("", name):
        errors += check.error("spec.serviceAccount", "must name a service account as NAMESPACE:NAME")
    return errors


@rules.update
def sync_update_errors(new: Sync, old: Sync) -> check.FieldErrors:
    """Refuse a change of the account.

    The status lists the objects that the Sync may prune. They must not be pruned with the rights of another
    account.
    """
    if new.spec.service_account == old.spec.service_account:
        return []
    message = "cannot be changed: remove the sync, and add it again"
    return check.error("spec.serviceAccount", message, FieldCode.IMMUTABLE)
