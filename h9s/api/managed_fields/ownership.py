"""Which fields `howbectl apply` takes over from other field managers. Pure.

`howbectl apply --server-side` is Kubernetes' server-side apply. Without that flag:

- the manifest wins every conflict;
- a field that leaves the manifest stays only if another applier has it or somebody has changed it since;
- what a rollback or `replace` has written counts as applied, so it goes if the manifest does not have it;
- a field of a union, such as the source of a volume, removes the others;
- entries that others have added to a nodeSelector or to a Service's selector stay;
- a list may have two items with the same key.

Paths are in Kubernetes' format FieldsV1: `("f:spec", "f:replicas")` is the field `spec.replicas`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from h9s._pb.core_pb2 import Pod
from h9s.api.kinds import ApiObject, Kind
from h9s.api.managed_fields.last_applied import (
    LAST_APPLIED_PATH,
    last_applied_values,
    update_last_applied,
    without_last_applied,
)
from h9s.api.managed_fields.managers import (
    APPLY,
    UPDATE,
    Entry,
    Manager,
    owned_paths,
)
from h9s.api.managed_fields.paths import (
    LIFECYCLE,
    Document,
    Path,
    Values,
    applied_paths,
    is_within,
    with_parent_fields,
)
from h9s.api.managed_fields.server_side_apply import Applier
from h9s.api.managed_fields.updates import LAST_APPLIER
from h9s.api.manifests.merge_rules import Shape
from h9s.api.workloads.config_changes import CONFIG_CHANGE, CONFIG_VERSIONS
from h9s.errors import UsageError
from h9s.syntax.names import LAST_APPLIED

DEFAULT_MANAGER = "howbectl"

_MAX_MANAGER_LENGTH = 128
#: A manifest from `get -o yaml` has this metadata, but does not ask for it.
SERVER_METADATA = (
    "creationTimestamp",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "resourceVersion",
    "uid",
)
_REPLACERS = ("howbectl-replace", "kubectl-replace")
#: `kubectl rollout undo` names no manager, so it gets the name of the program.
_ROLLBACKS = ("howbectl-rollout-undo", "kubectl", "kubectl.exe")
_ROLLED_BACK = (("f:spec", "f:template"), ("f:metadata", "f:annotations"))
_KINDS_WITH_ROLLOUTS = ("DaemonSet", "Deployment", "StatefulSet")
#: Manifests leave these fields out on purpose, so an apply never takes them over from a rollback or replace.
_NEVER_TAKEN_OVER = (
    *LIFECYCLE,
    LAST_APPLIED_PATH,
    ("f:spec", "f:replicas"),
    ("f:spec", "f:template", "f:metadata", "f:annotations", "f:kubectl.kubernetes.io/restartedAt"),
    ("f:spec", "f:template", "f:metadata", "f:annotations", f"f:{CONFIG_CHANGE}"),
    ("f:metadata", "f:annotations", f"f:{CONFIG_VERSIONS}"),
)
#: The cluster adds fields that cannot be removed to the specs of these kinds, and `replace --force` writes
#: those fields again. So an apply does not take over the spec from a replace.
_KINDS_WITH_FIXED_SPECS = ("Job", "PersistentVolume", "PersistentVolumeClaim", "Pod")


@dataclass(frozen=True)
class ApplyOptions:
    """The time, and the values of --field-manager, --server-side and --force-conflicts."""

    now: float
    manager: str = DEFAULT_MANAGER
    server_side: bool = False
    force_conflicts: bool = False

    def __post_init__(self) -> None:
        if self.force_conflicts and not self.server_side:
            raise UsageError("--force-conflicts requires --server-side; without it, the manifest always wins")
        if not (0 < len(self.manager) <= _MAX_MANAGER_LENGTH and self.manager.isprintable()):
            raise UsageError(f"--field-manager takes 1 to {_MAX_MANAGER_LENGTH} printable characters")


def apply_document(
    live: ApiObject | None, document: Document, kind: Kind, options: ApplyOptions
) -> ApiObject:
    """Return the object to store for a manifest. Raises InvalidError and ApplyConflictError."""
    config = without_last_applied(document)
    # The status stays in the manifest only for a custom kind that has no status subresource.
    if kind.declared_version is None or kind.writes_status_apart:
        config.pop("status", None)
    for name in SERVER_METADATA:
        config["metadata"].pop(name, None)
    applier = Applier(live, config, kind, Manager(options.manager, APPLY), options.now)
    # --prune finds objects by the manager's entry, so the entry is stored even if it owns no field, as for a
    # manifest that has only a name.
    applier.entry.keep_empty = True
    applier.extra_paths = _selector_entries(applier.wanted, kind)
    # Only the default manager takes over what client-side apply, rollbacks and `replace` have written.
    # Another manager may apply just a part of the object, and must not remove the rest.
    is_default_manager = options.manager == DEFAULT_MANAGER
    if is_default_manager and live is not None:
        last_applied = last_applied_values(live, kind)
        applier.entry.paths |= applied_paths(last_applied) | _selector_entries(last_applied, kind)
        # LAST_APPLIER is a stand-in manager that owns the fields of the last-applied annotation.
        if LAST_APPLIER in applier.others:
            applier.entry.paths |= applier.others.pop(LAST_APPLIER).paths
    if options.server_side:
        applier.refuse_duplicates()
        result = applier.merge(keep=applier.others.values())
    else:
        if is_default_manager:
            _take_over_restored_fields(applier, kind)
        appliers = [entry for manager, entry in applier.others.items() if manager.operation == APPLY]
        result = applier.merge(keep=appliers, clear_unions=True)
        _keep_added_selector_entries(result, applier, kind)
    # The last-applied annotation is kept only while kubectl owns it, for its next client-side apply.
    kubectl_entries = (
        entry for manager, entry in applier.others.items() if manager.name.startswith("kubectl")
    )
    if is_default_manager and LAST_APPLIED_PATH not in owned_paths(kubectl_entries):
        result.metadata.annotations.pop(LAST_APPLIED, None)
    applier.take_ownership(
        result, force=options.force_conflicts or not options.server_side, from_last_applied=is_default_manager
    )
    if is_default_manager:
        update_last_applied(result, config)
    if live is not None and not kind.is_custom:
        _keep_what_the_cluster_wrote(result, live, kind)
    return result


def _keep_what_the_cluster_wrote(result: Any, live: Any, kind: Kind) -> None:
    """Give the result of an apply the live object's exact status, and a pod's `created_with_node`, in place.

    A manifest cannot change them. But the merge goes through a document, which lacks the fields that
    only gRPC shows, and those of later releases. Without them, an unchanged object would look changed.
    """
    if kind.has_status and live.HasField("status"):
        result.status.CopyFrom(live.status)
    if isinstance(live, Pod) and live.HasField("created_with_node"):
        result.created_with_node = live.created_with_node


def _selector_entries(values: Values, kind: Kind) -> set[Path]:
    """Return a path for each entry of a Service's selector or of a nodeSelector.

    To Kubernetes' field managers, a selector is one value. With these extra paths, howbectl remembers which
    of its entries it has applied.
    """
    if kind.is_custom:
        return set()
    step = "f:selector" if kind.kind == "Service" else "f:nodeSelector"
    return {
        (*path, f"f:{key}")
        for path, value in values.items()
        if path[-1] == step and isinstance(value, dict)
        for key in value
    }


def _keep_added_selector_entries(result: ApiObject, applier: Applier, kind: Kind) -> None:
    """Put back the entries that the manager has never applied."""
    for path in _selector_entries(applier.before, kind) - applier.extra_paths - applier.entry.paths:
        parent = path[:-1]
        key = path[-1].removeprefix("f:")
        if parent in applier.wanted:
            selector: Any = result
            for step in parent:
                field = selector.DESCRIPTOR.fields_by_camelcase_name[step.removeprefix("f:")]
                selector = getattr(selector, field.name)
            selector[key] = applier.before[parent][key]


def _take_over_restored_fields(applier: Applier, kind: Kind) -> None:
    """Count the fields that a rollback or `replace` has written as applied by the applier's manager."""
    restored = {manager: _restored_paths(manager, entry, kind) for manager, entry in applier.others.items()}
    own_paths = with_parent_fields(applier.entry.paths) | applier.wanted.keys()
    # Nothing is taken over inside a struct that only others own. For example, a rollback may have changed the
    # image of a sidecar that somebody else has added. The manifest lacks that image, so it would be removed.
    foreign_structs = {
        path
        for manager, entry in applier.others.items()
        for path in entry.paths - restored[manager] - own_paths
        if applier.before.get(path) is Shape.STRUCT
    }
    entries = _selector_entries(applier.before, kind)
    for manager, paths in restored.items():
        taken_over = {path for path in paths if not is_within(path, foreign_structs)}
        applier.others[manager].paths -= taken_over
        applier.entry.paths |= taken_over
        applier.entry.paths |= {path for path in entries if path[:-1] in taken_over}


def _restored_paths(manager: Manager, entry: Entry, kind: Kind) -> set[Path]:
    """Return an entry's paths that a rollback or `replace` has written, and that an apply may take over."""
    if manager.operation != UPDATE or manager.subresource:
        return set()
    paths = {path for path in entry.paths if not is_within(path, _NEVER_TAKEN_OVER)}
    name = kind.built_in_name
    if manager.name in _REPLACERS:
        return {path for path in paths if path[0] != "f:spec" or name not in _KINDS_WITH_FIXED_SPECS}
    if manager.name in _ROLLBACKS and name in _KINDS_WITH_ROLLOUTS:
        return {path for path in paths if is_within(path, _ROLLED_BACK)}
    return set()


def was_applied(message: ApiObject, manager: str) -> bool:
    """Return whether this manager has applied the object.

    An object with the last-applied annotation counts as applied by howbectl's default manager.
    """
    metadata = message.metadata
    if manager == DEFAULT_MANAGER and LAST_APPLIED in metadata.annotations:
        return True
    return any(
        (entry.manager, entry.operation, entry.subresource) == (manager, APPLY, "")
        for entry in metadata.managed_fields
    )
