from __future__ import annotations

from typing import Any

import pytest

from h9s._pb.batch_pb2 import CronJob
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.objects import from_any
from h9s.api.workloads.config_changes import CONFIG_CHANGE, CONFIG_VERSIONS, ROLLOUT_ON_CHANGE
from h9s.controllers.config_changes import ABSENT, Version, decide, followed, version_of
from tests.builders.workloads import workload_with_config


def after(current: Any, secret: Version | None) -> Any:
    written = decide(current, {"secret/a": secret} if secret else {}).operations
    return from_any(written[0].object) if written else current


def test_it_follows_variables_and_volumes_but_no_pull_secrets() -> None:
    env = [
        {"name": "X", "valueFrom": {ref: {"name": "b", "key": "k"}}}
        for ref in ("configMapKeyRef", "secretKeyRef")
    ]
    volumes = [
        {"name": "x", "configMap": {"name": "c"}},
        {"name": "y", "secret": {"secretName": "c"}},
        {"name": "z", "projected": {"sources": [{"configMap": {"name": "d"}}, {"secret": {"name": "d"}}]}},
    ]
    made = workload_with_config(
        initContainers=[{"name": "i", "env": env}], volumes=volumes, imagePullSecrets=[{"name": "e"}]
    )
    assert set(followed(made)) == {f"{kind}/{name}" for kind in ("configmap", "secret") for name in "abcd"}


@pytest.mark.parametrize(
    ("optional", "versions", "rolls_out"),
    [
        pytest.param(False, [ABSENT, Version("x", 9)], False, id="the pods have waited for it"),
        pytest.param(True, [ABSENT, Version("x", 9)], True, id="the pods run without it"),
        pytest.param(True, [None, Version("x", 9), None, Version("x", 9)], False, id="not listed yet"),
        pytest.param(True, [Version("x", 5), ABSENT], False, id="deleted"),
        pytest.param(False, [Version("x", 5), ABSENT, Version("y", 9)], True, id="replaced"),
        pytest.param(False, [Version("y", 9), Version("x", 5), Version("y", 9)], False, id="a late watch"),
    ],
)
def test_what_counts_as_a_change(optional: bool, versions: list[Version | None], rolls_out: bool) -> None:
    current = workload_with_config(optional=optional)
    for version in versions:
        current = after(current, version)
    expected = {CONFIG_CHANGE: "secret/a at revision 9"} if rolls_out else {}
    assert current.spec.template.metadata.annotations == expected


def test_switching_it_off_removes_the_record_and_keeps_the_template() -> None:
    current = after(after(workload_with_config(), Version("x", 5)), Version("y", 9))
    del current.metadata.annotations[ROLLOUT_ON_CHANGE]
    changed = after(current, Version("z", 12))
    assert CONFIG_VERSIONS not in changed.metadata.annotations
    assert changed.spec == current.spec


def test_only_the_version_of_a_config_map_is_made_from_its_data() -> None:
    assert version_of(Secret(data={"a": b"1"})) == version_of(Secret(data={"a": b"2"}))
    maps = [
        ConfigMap(data={"a": "bc"}),
        ConfigMap(data={"ab": "c"}),
        ConfigMap(binary_data={"a": b""}),
        ConfigMap(),
    ]
    assert len(set(map(version_of, maps))) == len(maps)


def test_the_annotation_gets_a_warning_where_it_cannot_act() -> None:
    on_delete, misplaced, cron_job = (
        workload_with_config("StatefulSet"),
        workload_with_config(value="false"),
        CronJob(),
    )
    on_delete.spec.update_strategy.type = "OnDelete"
    for template in (misplaced.spec.template, cron_job.spec.job_template.spec.template):
        template.metadata.annotations[ROLLOUT_ON_CHANGE] = "true"
    for obj, prefix, words in (
        (workload_with_config(value="yes"), "", "neither"),
        (on_delete, "", "OnDelete"),
        (workload_with_config("ReplicaSet"), "", "only in"),
        (misplaced, "spec.template.", "only in"),
        (cron_job, "spec.jobTemplate.spec.template.", "only in"),
    ):
        ((path, reason),) = ignored_fields(obj)
        assert path == f"{prefix}metadata.annotations[{ROLLOUT_ON_CHANGE}]"
        assert words in reason
    assert not ignored_fields(workload_with_config())
    assert not followed(on_delete)
