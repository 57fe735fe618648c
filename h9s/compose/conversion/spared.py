"""Leaves out the keys that 0.4.0 ignored, for the services that are *spared* new pods.

Such a service must get the very template that 0.4.0 gave it. `stacks/deploying/like_docker.py` says why.
"""

from __future__ import annotations

import copy
from collections.abc import Collection
from dataclasses import replace

from h9s.compose.conversion.context import label_value
from h9s.compose.project import Model, Project
from h9s.compose.reading.references import API_SOCKET_MOUNT


def without_new_keys(project: Project, spared: Collection[str]) -> Project:
    """Return the project without those keys, and with a warning for each."""
    names = {name for name in project.services if label_value(name) in spared}
    if not names:
        return project
    project = replace(project, model=copy.deepcopy(project.model), warnings=list(project.warnings))
    for name, service in project.services.items():
        left_out = _remove_new_keys(service) if name in names else []
        written, mode = project.network_modes.get(name), service.get("network_mode", "")
        # A service that joins the pod of a spared one would change that pod too.
        if written and written != mode and {name, mode.removeprefix("service:")} & names:
            service["network_mode"] = written
            service.pop("networks", None)
            left_out.append("network_mode")
        project.warnings.extend(
            f"services.{name}.{key} has no effect yet, because that would replace pods of an earlier release."
            " It takes effect when you change their service"
            for key in left_out
        )
    return project


def _remove_new_keys(service: Model) -> list[str]:
    removed = [key for key in ("pre_start", "use_api_socket") if service.pop(key, None)]
    if "use_api_socket" in removed and API_SOCKET_MOUNT in service["volumes"]:
        service["volumes"].remove(API_SOCKET_MOUNT)
    return removed
