from __future__ import annotations

from typing import Any

from h9s._pb import core_pb2
from h9s.api.kinds import KINDS
from h9s.api.manifests import merge_rules as rules


def _message(name: str) -> Any:
    return KINDS[0].message.DESCRIPTOR.file.pool.FindMessageTypeByName(f"h9s.v1.{name}")


def test_the_tables_name_existing_fields() -> None:
    for name in (
        *rules.LIST_KEYS,
        *rules.SETS,
        *rules.ATOMIC_FIELDS,
        *rules.GRANULAR_FIELDS,
        *rules.PATCH_STRATEGIES,
    ):
        message, _, field = name.partition(".")
        rule = rules.rules_of(_message(message))[field]
        assert set(rule.keys) <= rules.rules_of(rule.message).keys(), name
    for name in (*rules.ATOMIC_MESSAGES, *rules.DISCRIMINATED_UNIONS, *rules.UNIONS):
        assert rules.UNIONS.get(name, frozenset()) <= rules.rules_of(_message(name)).keys(), name


def test_ports_have_one_key_for_patches_and_two_for_apply() -> None:
    assert rules.field_extensions(core_pb2.Container.DESCRIPTOR.fields_by_name["ports"]) == {
        "x-kubernetes-patch-strategy": "merge",
        "x-kubernetes-patch-merge-key": "containerPort",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["containerPort", "protocol"],
    }
