"""Every setting of the whole cluster, with its type, its default, its check and the place where it is kept.

`howbectl cluster settings`, the options of the commands, the reference and the web page follow from this
table. A new setting belongs in the object ClusterSettings. The other places are older, and stay so that
no setting is kept twice.

Each class is a group of settings that are kept together. Its `place` gives the layout of the values, then
the kind, name and namespace of the object that holds them. Its `command` is another way to set them.
A setting is declared as `setting(type, default, meaning)`, and the default None makes it required.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Self

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.networking_pb2 import Ingress, IngressClass
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.access import oidc
from h9s.api.cluster import notifications
from h9s.api.ingress import acme
from h9s.api.scheduling import rebalancing
from h9s.errors import InvalidError
from h9s.settings.schema import DURATION, FLAG, HOST, LIST, MAPPING, NUMBER, TEXT, Group, Place, setting
from h9s.syntax.addresses import is_ip
from h9s.syntax.durations import DAY
from h9s.syntax.names import dns_subdomain_problem

#: What a user is told about a setting that is fixed when the cluster is founded.
_FOUNDED = "it can be set only for a new cluster, with `network` in its first server's /etc/h9s/config.yaml"


class Network(
    Group,
    section="network",
    place=Place("typed", ClusterNetwork, "cluster"),
    command="howbectl edit clusternetwork cluster",
):
    """The address ranges of pods and Services, and how their traffic travels between machines."""

    pod_cidr: str = setting(
        TEXT, "10.244.0.0/16", "The IP address range for pods.", name="podCIDR", fixed=_FOUNDED
    )
    node_prefix_length: int = setting(
        NUMBER, 24, "The prefix length of each node's pod range.", fixed=_FOUNDED
    )
    service_cidr: str = setting(
        TEXT, "10.96.0.0/16", "The IP address range for Services.", name="serviceCIDR", fixed=_FOUNDED
    )
    dns_address: str = setting(
        TEXT, "10.96.0.10", "The IP address of the cluster's DNS server.", fixed=_FOUNDED
    )
    cluster_domain: str = setting(
        TEXT, "cluster.local", "The DNS suffix of names in the cluster.", fixed=_FOUNDED
    )
    node_port_range: str = setting(TEXT, "30000-32767", "The port range for Services of type NodePort.")
    load_balancer_addresses: tuple[str, ...] = setting(
        LIST, (), "Address ranges for Services of type LoadBalancer, such as 192.168.1.5-192.168.1.9."
    )
    upstream_dns: tuple[str, ...] = setting(
        LIST,
        (),
        "Name servers for external names. By default, each machine uses its own.",
        name="upstreamDNS",
    )
    transport: str = setting(
        TEXT, "direct", "How pod traffic travels between machines: direct, vxlan or wireguard."
    )
    trusted_networks: tuple[str, ...] = setting(
        LIST, (), "External networks that are allowed to route to pods."
    )


class BackupTargets(
    Group,
    section="backupTargets",
    place=Place("typed", BackupTarget, managed_by="`howbectl backup target add` or `rm`"),
    command="howbectl backup target set",
):
    """Where backups are stored, and when they are made. Each target's password and keys are in a Secret."""

    url: str = setting(
        TEXT,
        None,
        "The location of the repository, in restic's format.",
        fixed="add a target with `howbectl backup target add`",
    )
    schedule: str = setting(TEXT, "0 3 * * *", "The backup schedule in cron format, or never.")
    time_zone: str = setting(
        TEXT, "", "The time zone of the schedule, such as Europe/Berlin. The default is UTC."
    )
    keep_daily: int = setting(
        NUMBER, 7, "The number of days for which the day's last scheduled backup is kept."
    )
    keep_weekly: int = setting(
        NUMBER, 4, "The number of weeks for which the week's last scheduled backup is kept."
    )
    keep_monthly: int = setting(
        NUMBER, 6, "The number of months for which the month's last scheduled backup is kept."
    )
    trial_days: int = setting(NUMBER, 7, "The number of days between trial restores, or 0 to turn them off.")
    upload_limit: str = setting(
        TEXT, "", "The upload limit per machine in bytes per second, such as 5Mi, or 0 for no limit."
    )
    freeze_seconds: int = setting(
        NUMBER, 30, "The longest time that pods may be frozen during a backup, in seconds."
    )
    timeout_seconds: int = setting(
        NUMBER, 120, "How long to wait for a target that is unresponsive or locked, in seconds."
    )
    append_only: bool = setting(
        FLAG, False, "The target does not allow deletion, so only `h9s prune-backups` removes backups."
    )


class Oidc(
    Group,
    section="oidc",
    place=Place("entries", Secret, oidc.SECRET_NAME, oidc.NAMESPACE, immutable=True),
    command="howbectl oidc set",
):
    """The OpenID Connect provider. A change signs its users out of the web page."""

    issuer: str = setting(
        TEXT,
        None,
        "The issuer URL of the provider, exactly as it appears in its tokens.",
        check=oidc.issuer_problem,
    )
    client_id: str = setting(
        TEXT, None, "The client ID of the cluster at the provider.", key="client-id", check=oidc.word_problem
    )
    client_secret: str = setting(
        TEXT,
        "",
        "The client secret, if the client has one.",
        key="client-secret",
        credential=True,
        sent_to="issuer",
    )
    ca: str = setting(
        TEXT, "", "The CA certificate (PEM) of the provider, if the servers do not already trust it."
    )
    username_claim: str = setting(
        TEXT, "email", "The claim that contains the user name.", key="username-claim", check=oidc.word_problem
    )
    username_prefix: str = setting(
        TEXT, "oidc:", "The prefix added to user names.", key="username-prefix", check=oidc.prefix_problem
    )
    groups_claim: str = setting(
        TEXT,
        "groups",
        "The claim that contains the user's groups, or '' for no groups.",
        key="groups-claim",
        check=lambda claim: claim and oidc.word_problem(claim),
    )
    groups_prefix: str = setting(
        TEXT,
        "oidc:",
        "The prefix added to group names, or '' for none.",
        key="groups-prefix",
        check=lambda prefix: prefix and oidc.prefix_problem(prefix),
    )
    scopes: tuple[str, ...] = setting(
        LIST,
        (),
        "The scopes to request, instead of email, profile, groups and offline_access.",
        check=lambda scopes: max(map(oidc.word_problem, scopes), default=""),
    )


class Notifications(
    Group,
    section="notifications",
    place=Place("entries", Secret, notifications.NAME, notifications.NAMESPACE, allows_other_keys=True),
    command="howbectl notify --save",
):
    """The messages that the servers send when something is unhealthy."""

    note = "No message was sent. Run `howbectl notify --test` to test the setting."

    url: str = setting(
        TEXT,
        "",
        "The URL to POST the messages to, as JSON.",
        name="webhook",
        credential=True,
        check=lambda url: url and notifications.url_problem(url),
    )
    after: float = setting(
        DURATION,
        120.0,
        "How long a workload must be unhealthy before a message is sent.",
        check=lambda seconds: "must not be negative" if seconds < 0 else "",
    )
    cluster: str = setting(TEXT, "h9s", "The name of the cluster in messages.", name="name")
    recipients: tuple[str, ...] = setting(
        LIST,
        (),
        "Apprise URLs of mailboxes, chats and other services that get the messages.",
        credential=True,
        check=notifications.recipients_problem,
    )

    @classmethod
    def from_data(cls, data: Mapping[str, bytes | str]) -> Self:
        """Read the values, and raise InvalidError if the messages would go nowhere."""
        values = super().from_data(data)
        if not values.url and not values.recipients:
            raise InvalidError("a webhook is required unless there are recipients")
        return values

    def data(self) -> dict[str, bytes]:
        """Return the entries. A setting without recipients is stored as every release stores it."""
        return {key: entry for key, entry in super().data().items() if key != "recipients" or entry}


class Rebalancing(
    Group,
    section="rebalancing",
    place=Place("entries", ConfigMap, rebalancing.NAME, rebalancing.NAMESPACE, resets=rebalancing.PROGRESS),
    command="howbectl rebalance --auto",
):
    """Moves pods to better nodes whenever a machine comes back, and after each change to these settings."""

    after: float = setting(
        DURATION,
        None,
        "How long a machine must have been back online before pods are moved.",
        check=lambda seconds: "" if 1 <= seconds <= 366 * DAY else "must be between 1s and a year",
    )
    max_moves: int = setting(
        NUMBER, 0, "The maximum number of pods to move each time. By default, there is no limit."
    )
    single_replicas: bool = setting(FLAG, False, "Also move workloads with one replica.")
    with_volumes: bool = setting(
        FLAG,
        False,
        "Also move pods with shared claims, hostPaths (their files stay behind), and emptyDirs or ephemeral"
        " volumes (their files are deleted).",
    )


def _page_name_problem(name: str) -> str:
    is_wrong = dns_subdomain_problem(name) or is_ip(name) or "." not in name
    return f"{name[:253]!r} is not a DNS name such as cluster.example.com" if is_wrong else ""


class Page(
    Group,
    section="page",
    place=Place("page", Ingress, "h9s-page", "h9s-system"),
    command="howbectl web --set-name",
):
    """The DNS name of the web page, for which it gets a certificate through ACME."""

    name: str = setting(
        HOST, None, "The DNS name of the web page. It must resolve to a server.", check=_page_name_problem
    )


class Acme(
    Group,
    section="acme",
    place=Place("acme label", Namespace, acme.NAMESPACE),
    command=f"howbectl label namespace {acme.NAMESPACE} {acme.ACME_LABEL}=true",
):
    """Certificates for Ingresses from an ACME authority, such as Let's Encrypt."""

    allowed: bool = setting(
        FLAG,
        False,
        "Whether nodes are allowed to order certificates. If it is not set, a server with --acme-email turns "
        "it on.",
    )


class AcmeDns(
    Group,
    section="acmeDNS",
    place=Place("dns entries", Secret, acme.DNS_SECRET, acme.NAMESPACE),
    command="howbectl create secret generic",
):
    """Validates hosts for ACME with DNS records (DNS-01), instead of on port 80 (HTTP-01)."""

    provider: str = setting(
        TEXT, None, "The DNS provider: rfc2136, or one that Lexicon supports, such as cloudflare."
    )
    options: tuple[tuple[str, str], ...] = setting(
        MAPPING, (), "The provider's options, such as auth_token.", credential=True, sent_to="provider"
    )
    domains: tuple[str, ...] = setting(LIST, (), "If set, only hosts in these domains are validated by DNS.")
    zone: str = setting(TEXT, "", "Your domain at the provider, if that is only part of a zone.")
    resolvers: tuple[str, ...] = setting(
        LIST, (), "Name servers to look up zones with. By default, the machine's own are used."
    )
    nameservers: tuple[str, ...] = setting(
        LIST, (), "Name servers that must have the record before validation. By default, those of the zone."
    )
    wait_seconds: int = setting(
        NUMBER, 600, "How long to wait for those name servers, up to 7200 seconds.", key="wait_seconds"
    )
    ttl: int = setting(NUMBER, 0, "The TTL of the records in seconds, or 0 for the provider's default.")


class Storage(
    Group,
    section="storage",
    place=Place("default class", StorageClass),
    command="h9s server --default-storage",
):
    """Where new claims get their volumes."""

    default_class: str = setting(
        TEXT, "local-path", "The StorageClass for new claims that do not specify one."
    )


class ReplicatedClasses(
    Group,
    section="replicatedClasses",
    place=Place(
        "class annotations",
        StorageClass,
        managed_by="`howbectl apply` or `howbectl delete storageclass`",
        allows_other_keys=True,
    ),
    command="howbectl annotate storageclass",
):
    """How each StorageClass of replicated volumes repairs their copies."""

    resync_rate: str = setting(
        TEXT, "40Mi", "The resync rate in bytes per second. At least 1Mi.", key="h9s.io/resync-rate"
    )
    replace_after: float = setting(
        DURATION,
        600.0,
        "How long to wait before replacing the copy on a lost node. At least 10s.",
        key="h9s.io/replace-after",
    )
    promote_after: float = setting(
        DURATION,
        0.0,
        "How long a current copy waits for the other one after a blackout, before it is promoted "
        "automatically. At least 10s. With 0s, it waits for a person.",
        key="h9s.io/promote-after",
    )


class Priority(
    Group,
    section="priority",
    place=Place("default class", PriorityClass),
    command="howbectl edit priorityclass",
):
    """Which pods are scheduled first."""

    default_class: str = setting(TEXT, "", "The PriorityClass for new pods that do not specify one.")


class Ingresses(
    Group,
    section="ingress",
    place=Place("default class", IngressClass),
    command="howbectl annotate ingressclass",
):
    """Which controller serves an Ingress."""

    default_class: str = setting(
        TEXT, "", "The IngressClass for Ingresses that do not specify one. With '', h9s serves them."
    )


class MachineDefaults(
    Group,
    section="machineDefaults",
    place=Place("typed", ClusterSettings, "cluster", path="spec.machine_defaults"),
    command="howbectl edit clustersettings cluster",
):
    """The defaults for a machine that joins or is restored. Existing machines keep their own settings."""

    note = "Only machines that join or are restored from now on get the new machineDefaults."

    vip: str = setting(TEXT, "", "A virtual IPv4 address that is always assigned to one healthy server.")
    ingress: bool = setting(FLAG, False, "Whether a new server runs the ingress controller.")
    ingress_classes: tuple[str, ...] = setting(LIST, (), "Ingress classes to serve in addition to howbe.")
    trusted_proxies: tuple[str, ...] = setting(
        LIST, (), "Addresses or ranges of trusted proxies in front of the ingress controller."
    )
    max_header_size: str = setting(
        TEXT, "", "The maximum total size of a request's headers, from 16k to 512k."
    )
    access_log: bool = setting(FLAG, True, "Whether the ingress controller logs requests.")
    acme_email: str = setting(
        TEXT, "", "The contact email address for ACME. If set, certificates are requested automatically."
    )
    acme_server: str = setting(TEXT, "", "The URL of the ACME directory. The default is Let's Encrypt.")
    acme_ca: str = setting(TEXT, "", "The CA certificates to trust for that URL (PEM).")


class RebootWindow(
    Group,
    section="rebootWindow",
    place=Place("typed", ClusterSettings, "cluster", path="spec.reboot_window"),
    command="howbectl edit clustersettings cluster",
):
    """When machines reboot unattended, one at a time. Only administrators can change this."""

    schedule: str = setting(
        TEXT, "", "When the reboot window opens, in cron format, such as 0 4 * * sun, or '' for never."
    )
    time_zone: str = setting(
        TEXT, "", "The time zone of the schedule, such as Europe/Berlin. The default is UTC."
    )
    minutes: int = setting(
        NUMBER, 120, "How many minutes the window stays open for reboots to start, from 5 to 1440."
    )
    always: bool = setting(
        FLAG, False, "Also reboot machines whose operating system does not require a reboot."
    )
    delete_empty_dir_data: bool = setting(
        FLAG, False, "Also evict pods with emptyDir volumes. The data in those volumes is lost."
    )
    ignore_unready: bool = setting(
        FLAG, False, "Do not wait for workloads that already have pods that are not ready."
    )


def _key_file(meaning: str) -> Any:
    return setting(TEXT, None, meaning, credential=True, fixed="replace the file on each server")


class Keys(Group, section="keys", place=Place("files", None)):
    """The cluster's own credentials. A server gets them when it joins."""

    join_tokens: str = _key_file("The tokens that servers and workers use to join.")
    secret_keys: str = _key_file("The keys that encrypt Secrets.")
    ca_key: str = _key_file("The key of the certificate authority.")


#: All groups by their sections, in the order of this file.
GROUPS: dict[str, type[Group]] = {group.section: group for group in Group.__subclasses__()}
