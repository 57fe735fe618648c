"""Rules for APIServices."""

from __future__ import annotations

from h9s._pb.extensions_pb2 import APIService, APIServiceSpec
from h9s.api import rules
from h9s.api.kinds import is_custom_group
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors

#: This is the only built-in group that an APIService may replace. None of its objects are stored, and h9s
#: does not depend on it.
_METRICS_GROUP = "metrics.k8s.io"
_HTTPS_PORT = 443
_MAX_GROUP_PRIORITY = 20_000
_MAX_VERSION_PRIORITY = 1000


@rules.defaults
def _api_service_defaults(service: APIService) -> None:
    if service.spec.HasField("service") and not service.spec.service.HasField("port"):
        service.spec.service.port = _HTTPS_PORT


@rules.spec
def api_service_errors(service: APIService) -> FieldErrors:
    """Return the errors in an APIService's name and spec."""
    spec = service.spec
    errors = check.dns_label("spec.version", spec.version)
    errors += check.subdomain("spec.group", spec.group)
    errors += check.between("spec.groupPriorityMinimum", spec.group_priority_minimum, 1, _MAX_GROUP_PRIORITY)
    errors += check.between("spec.versionPriority", spec.version_priority, 1, _MAX_VERSION_PRIORITY)
    if service.metadata.name != f"{spec.version}.{spec.group}":
        errors += check.error("metadata.name", 'must be spec.version+"."+spec.group')
    if spec.HasField("service"):
        return errors + _remote_errors(spec)
    if spec.ca_bundle:
        errors += check.error("spec.caBundle", "an APIService without a service cannot have it")
    if spec.insecure_skip_tls_verify:
        errors += check.error("spec.insecureSkipTLSVerify", "an APIService without a service cannot have it")
    return errors


def _remote_errors(spec: APIServiceSpec) -> FieldErrors:
    errors = check.port("spec.service.port", spec.service.port)
    errors += check.dns_label("spec.service.namespace", spec.service.namespace)
    errors += check.dns_label("spec.service.name", spec.service.name)
    if not is_custom_group(spec.group) and spec.group != _METRICS_GROUP:
        errors += check.error(
            "spec.group", f"must be a domain name that has no built-in kinds, or {_METRICS_GROUP}"
        )
    if spec.insecure_skip_tls_verify and spec.ca_bundle:
        errors += check.error("spec.insecureSkipTLSVerify", "may not be true if caBundle is present")
    return errors
