"""The ClusterSettings, and where machines report the settings from their own files. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Iterable

from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineReport
from h9s._pb.core_pb2 import Node
from h9s.api.manifests import json_mapping

NAME = "cluster"
#: A worker may not write the ClusterSettings. If it runs howbe-ingress, this annotation of its Node has its
#: `MachineReport.shared` as JSON.
REPORT_ANNOTATION = "h9s.io/machine-settings"
#: The limit for the certificates of an ACME authority. It is low because the ClusterSettings hold a copy for
#: each server. A bundle of all public authorities does not fit.
MAX_CA_BYTES = 32 << 10
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----", re.ASCII)


def machine_reports(
    settings: ClusterSettings, nodes: Iterable[Node], *, members: Container[str]
) -> list[MachineReport]:
    """Return the reports of the servers, then those of the workers that run howbe-ingress. `members` has the
    names of the servers that still belong to the cluster. The machines of `h9s up` have no reports."""
    servers = [report for report in settings.status.servers if report.name in members]
    workers = (_report_of(node) for node in nodes if node.metadata.name not in members)
    return [*servers, *filter(None, workers)]


def _report_of(node: Node) -> MachineReport | None:
    """Return the report in a worker's annotation, or None if that is missing or is not a JSON object."""
    try:
        document = json.loads(node.metadata.annotations.get(REPORT_ANNOTATION, "null"))
    except (ValueError, RecursionError):
        return None
    if not isinstance(document, dict):
        return None
    report = MachineReport(name=node.metadata.name, worker=True)
    # Errors are ignored, because a newer worker may report fields that this version does not know.
    json_mapping.read(report.shared, document)
    return report


def certificates_in(text: str) -> str:
    """Return the certificates of a PEM file, without its keys and comments.

    Raises ValueError if there are none, too many, or damaged ones.
    """
    # Imported here, since it takes long and few clusters have an ACME authority of their own.
    from cryptography import x509

    certificates = "".join(f"{block}\n" for block in _CERTIFICATE.findall(text.replace("\r\n", "\n")))
    if len(certificates) > MAX_CA_BYTES:
        raise ValueError(f"expected at most {MAX_CA_BYTES >> 10} KiB of certificates")
    try:
        x509.load_pem_x509_certificates(certificates.encode())
    except (ValueError, x509.InvalidVersion):
        raise ValueError("expected certificates in PEM format") from None
    return certificates
