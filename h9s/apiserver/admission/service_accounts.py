"""Every pod runs under a service account of its namespace; every namespace has one called `default`."""

from __future__ import annotations

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.access import token_volume
from h9s.api.kinds import ApiObject, kind_of

DEFAULT = "default"
SERVICE_ACCOUNT = kind_of(config_pb2.ServiceAccount)


def default_account(namespace: str, *, uid: str, now: Timestamp) -> config_pb2.ServiceAccount:
    """Return the service account that every new namespace gets."""
    metadata = meta_pb2.ObjectMeta(name=DEFAULT, namespace=namespace, uid=uid, creation_timestamp=now)
    return config_pb2.ServiceAccount(metadata=metadata)


def account_name(pod: core_pb2.Pod) -> str:
    """Return the name of the service account that the pod runs under."""
    return pod.spec.service_account_name or pod.spec.service_account or DEFAULT


def set_account(pod: core_pb2.Pod, account: config_pb2.ServiceAccount | None) -> None:
    """Set the account in the pod, in place, and the account's image pull secrets if the pod has none."""
    spec = pod.spec
    spec.service_account_name = spec.service_account = account_name(pod)
    if account is not None and not spec.image_pull_secrets:
        spec.image_pull_secrets.extend(account.image_pull_secrets)


def mount_token(pod: core_pb2.Pod, account: config_pb2.ServiceAccount | None) -> None:
    """Add the volume with the account's token, in place, unless automountServiceAccountToken is false. The
    pod's setting takes precedence over the account's."""
    for chooser in (pod.spec, account):
        if chooser is not None and chooser.HasField("automount_service_account_token"):
            if not chooser.automount_service_account_token:
                return
            break
    token_volume.add(pod.spec)


def keep_account(new: ApiObject, old: ApiObject) -> None:
    """Keep the account of `old` and the volume with its token if an update of a pod has none, in place."""
    if isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod):
        spec = new.spec
        name = spec.service_account_name or spec.service_account or old.spec.service_account_name
        spec.service_account_name = spec.service_account = name
        token_volume.keep(spec, old.spec)


def may_be_missing(name: str) -> bool:
    """Return whether pods are admitted without the account: `default` is created and deleted with the
    namespace."""
    return name == DEFAULT
