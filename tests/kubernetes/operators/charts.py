"""The charts that the operators' own packages ship or generate."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

from tests.kubernetes import tools
from tests.kubernetes.operators.image import NODE_PINS, PYTHON_PINS

_MODULE = NODE_PINS.parent


def dask_chart() -> Path:
    """The chart of Dask's operator, as its wheel has it."""
    packages = tools.python_packages(PYTHON_PINS)
    return packages / "dask_kubernetes/operator/deployment/helm/dask-kubernetes-operator"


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
