"""The charts that the operators' own packages ship or generate."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

from tests.kubernetes import tools
from tests.kubernetes.operators.image import NODE_PINS, PYTHON_PINS

_MODULE = NODE_PINS.parent
_LIVENESS_PROBE = "          livenessProbe:\n"
_STARTUP_PROBE = (
    "          startupProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, failureThreshold: 140}\n"
)


def dask_chart(folder: Path) -> Path:
    """A copy in `folder` of the chart in Dask's wheel, with a startup probe.

    The chart's liveness probe allows 20 s for the start, and no value changes that. Beside the other
    operators the start takes about as long. Python ignores the SIGTERM while it imports, so the operator
    would work for the 30 s of its grace period and be killed in the middle of a later test.
    """
    packages = tools.python_packages(PYTHON_PINS)
    chart = folder / "dask"
    shutil.copytree(packages / "dask_kubernetes/operator/deployment/helm/dask-kubernetes-operator", chart)
    deployment = chart / "templates/deployment.yaml"
    head, tail = deployment.read_text().split(_LIVENESS_PROBE)
    deployment.write_text(head + _STARTUP_PROBE + _LIVENESS_PROBE + tail)
    return chart


def pepr_chart() -> Path:
    """The chart that `pepr build` generates for the module in the folder `pepr`."""
    files = sorted(file for file in _MODULE.iterdir() if file.is_file())

    def build(scratch: Path, folder: Path) -> None:
        for file in files:
            shutil.copy(file, scratch)
        packages = scratch / "node_modules"
        (packages / ".bin").mkdir(parents=True)
        for package in (tools.node_packages(NODE_PINS) / "node_modules").glob("[!.]*"):
            (packages / package.name).symlink_to(package)
        (packages / ".bin/tsc").symlink_to("../typescript/bin/tsc")
        tools.run_node(scratch, "node", "node_modules/pepr/dist/cli.js", "build")
        (scratch / "dist/hosts-chart").rename(folder / "chart")

    # The chart has a certificate that expires after a year.
    return tools.cached(f"pepr-{time.strftime('%Y-%m')}-{tools.digest(*files)}", build) / "chart"
