"""A selection of Kubernetes' conformance tests. scripts/conformance runs all of them."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.conformance.results import PASSED
from cluster.conformance.runner import RunOptions, run_tests
from cluster.conformance.suite import find_archive, prepare_suite
from cluster.kubernetes_apiserver import kubernetes_folder
from cluster.slowness import scaled
from h9s.programs.progress import Progress

#: Short tests of each area that wait with generous time limits, and do not race with a controller.
SELECTION = (
    "Pods should support remote command execution over websockets",
    "InitContainer [NodeConformance] should invoke init containers on a RestartNever pod",
    "Events should be sent by kubelets and the scheduler",
    "Secrets should patch a secret",
    "Table transformation should return a 406",
    "Watchers should be able to restart watching",
    "ReplicaSet should serve a basic image",
    "ServiceAccounts should run through the lifecycle",
    "Kubectl diff should check",
    "Events API should delete a collection",
    "DNS should provide DNS for the cluster",
    "Services should be able to create a functioning NodePort service",
    "Downward API should provide pod name, namespace and IP address",
    "Projected combined should project all components",
    "Namespaces [Serial] should patch a Namespace",
)


@pytest.mark.lab
@pytest.mark.skipif(find_archive(kubernetes_folder()) is None, reason=f"no suite in {kubernetes_folder()}")
async def test_a_selection_of_the_conformance_suite_passes(tmp_path: Path):
    suite = prepare_suite(kubernetes_folder())
    tests = [test for test in suite.tests() if any(part in test for part in SELECTION)]
    assert len(tests) == len(SELECTION)
    options = RunOptions(tmp_path, parallel=4, timeout=scaled(180))
    results = await run_tests(suite, tests, options, progress=Progress())
    failed = [test for test in tests if results[test] != PASSED]
    assert not failed, "\n".join(options.log_file(test).read_text(errors="replace") for test in failed)
