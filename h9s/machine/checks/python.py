"""Checks the Python of an installed version, and the packages that were added to it."""

from __future__ import annotations

import platform
from pathlib import Path

from h9s.diagnosis.verdict import warning
from h9s.machine.checks.finding import Check
from h9s.machine.installation import MISSING_FILE, missing_packages
from h9s.machine.repair import newer_python


def check_python(folder: Path | None) -> list[Check]:
    """Check the Python and the added packages of the version that runs this process. `folder` is that
    version's, or None if scripts/install has not made it."""
    if folder is None:
        return []
    version, findings = platform.python_version(), []
    repair = "run `h9s repair`; without internet access, add --find-links with a folder of wheels"
    if newer := newer_python():
        cause = f"h9s still needs Python {version}, which the system may remove now that it has {newer.name}"
        findings.append(warning(cause, repair))
    if missing := missing_packages(folder):
        cause = f"packages that you had added to h9s could not be reinstalled: {', '.join(missing)}"
        findings.append(warning(cause, f"{repair}\nto do without them, delete {folder / MISSING_FILE}"))
    return [Check("python", version, tuple(findings))]
