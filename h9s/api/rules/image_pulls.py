"""Rules for ImagePulls."""

from __future__ import annotations

from h9s._pb.image_pulls_pb2 import ImagePull, ImagePullReport
from h9s.api import rules
from h9s.api.images import image_pins, image_pulls
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.pod_defaults import pod_spec_defaults
from h9s.api.rules.pods import pod_spec_errors


@rules.defaults
def pull_defaults(pull: ImagePull) -> None:
    """Set the defaults of the template, in place."""
    pod_spec_defaults(pull.spec.template.spec)


@rules.spec
def pull_errors(pull: ImagePull) -> FieldErrors:
    spec = pull.spec
    errors = check.enum("spec.workloadKind", spec.workload_kind, image_pulls.WORKLOAD_KINDS)
    errors += check.reference("spec.workloadName", spec.workload_name)
    errors += check.at_least("spec.replicas", spec.replicas, 0)
    errors += check.labels(spec.template.metadata.labels, "spec.template.metadata.labels")
    return errors + pod_spec_errors(spec.template.spec, "spec.template.spec")


@rules.status
def pull_status_errors(pull: ImagePull) -> FieldErrors:
    reports = pull.status.reports
    errors = check.each("status.reports", reports, _report_errors)
    return errors + check.unique("status.reports", "nodeName", (each.node_name for each in reports))


def _report_errors(report: ImagePullReport, path: str) -> FieldErrors:
    return check.enum(f"{path}.state", report.state, image_pins.STATES)


@rules.update
def pull_update_errors(new: ImagePull, old: ImagePull) -> FieldErrors:
    return check.unchanged(new.spec, old.spec, "spec")
