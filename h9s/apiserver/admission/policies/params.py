"""The objects that a binding gives to its policy as `params`."""

from __future__ import annotations

import asyncio
from typing import Any

from h9s._pb import admission_policies_pb2 as pb
from h9s.api.custom_resources.custom_kinds import CustomKinds, version_of
from h9s.api.kinds import KINDS, ApiObject, Kind, kind_of
from h9s.api.labels import Selector
from h9s.api.objects import collection_prefix, decode
from h9s.apiserver.auth.attributes import ANY, Attributes
from h9s.apiserver.stored_objects import find
from h9s.errors import InvalidError
from h9s.store.protocol import View

#: How many objects, and how many bytes, are decoded in one turn of the event loop.
_SLICE = 100
_SLICE_BYTES = 1 << 20
#: The type of policy for each type of binding.
_POLICIES = {
    pb.ValidatingAdmissionPolicyBinding: pb.ValidatingAdmissionPolicy,
    pb.MutatingAdmissionPolicyBinding: pb.MutatingAdmissionPolicy,
}
#: The types of objects that can name parameters: policies and their bindings.
NAMING_PARAMS = frozenset({*_POLICIES, *_POLICIES.values()})


def kind_of_params(param_kind: pb.ParamKind, custom_kinds: CustomKinds) -> Kind | None:
    """Return the kind that `param_kind` names, or None if the cluster has no such kind."""
    group = param_kind.api_version.rpartition("/")[0]
    if custom := custom_kinds.by_name(group, param_kind.kind):
        version = custom.definition and version_of(custom.definition, param_kind.api_version)
        return custom if version and version.served else None
    matching = (kind for kind in KINDS if (kind.group, kind.kind) == (group, param_kind.kind))
    return next((kind for kind in matching if not kind.internal), None)


def needed_to_write(new: Any, old: Any, view: View, custom_kinds: CustomKinds) -> Attributes | None:
    """Return the permission to read parameters that the writer of a policy or binding needs, or None if the
    write names no new parameters. A policy's messages can show its parameters, so the writer could otherwise
    read any object."""
    # The keys of `_POLICIES` are the types of bindings.
    is_policy = type(new) not in _POLICIES
    if is_policy:
        if not new.spec.HasField("param_kind") or (old and old.spec.param_kind == new.spec.param_kind):
            return None
        return _reading("get", new.spec.param_kind, custom_kinds)
    spec, reference = new.spec, new.spec.param_ref
    is_unchanged = old and (old.spec.policy_name, old.spec.param_ref) == (spec.policy_name, reference)
    if is_unchanged or not spec.HasField("param_ref"):
        return None
    kind = kind_of(_POLICIES[type(new)])
    policy: Any = find(view, kind, "", spec.policy_name) or kind.message()
    attributes = _reading("get" if reference.name else "list", policy.spec.param_kind, custom_kinds)
    return attributes._replace(namespace=reference.namespace, name=reference.name)


def _reading(verb: str, param_kind: pb.ParamKind, custom_kinds: CustomKinds) -> Attributes:
    """Return the permission to read objects of `param_kind`. A group or a kind that is not known yet may
    become anything, so it needs the wildcard."""
    kind = kind_of_params(param_kind, custom_kinds)
    group = param_kind.api_version.rpartition("/")[0] if param_kind.api_version else ANY
    return Attributes(verb, group, kind.plural if kind else ANY)


async def find_params(view: View, kind: Kind, reference: pb.ParamRef, namespace: str) -> list[ApiObject]:
    """Return the parameter objects for a request in this namespace. Raises InvalidError if the binding cannot
    work, or if it needs parameters and there are none."""
    if reference.namespace and not kind.namespaced:
        raise InvalidError("paramRef.namespace must not be provided for a cluster-scoped paramKind")
    if not kind.namespaced:
        namespace = ""
    elif reference.namespace:
        namespace = reference.namespace
    if kind.namespaced and not namespace:
        raise InvalidError("paramRef needs a namespace, since the binding matches a cluster-scoped resource")
    if reference.name:
        found = find(view, kind, namespace, reference.name)
        params = [found] if found else []
    else:
        params = await _selected(view, kind, namespace, Selector.from_label_selector(reference.selector))
    if not params and reference.parameter_not_found_action == "Deny":
        raise InvalidError("no params found for policy binding with `Deny` parameterNotFoundAction")
    return params


async def _selected(view: View, kind: Kind, namespace: str, selector: Selector) -> list[ApiObject]:
    selected: list[ApiObject] = []
    after, size = "", 0
    while True:
        stored = view.scan(collection_prefix(kind, namespace), after=after, limit=_SLICE)
        for found in stored:
            obj = decode(kind, found.value, found.mod_revision)
            if selector.matches(obj.metadata.labels):
                selected.append(obj)
            size += len(found.value)
            if size > _SLICE_BYTES:
                size = 0
                await asyncio.sleep(0)
        if len(stored) < _SLICE:
            return selected
        after = stored[-1].key
        await asyncio.sleep(0)
