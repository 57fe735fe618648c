"""The one description of each built-in kind.

Defaults, validation, columns, routes, discovery, OpenAPI, garbage collection and the default roles are all
found from here. Every program imports this, so it has only data: a kind's functions are in `h9s.api.rules`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias

from h9s._pb import (
    access_pb2,
    admission_policies_pb2,
    apps_pb2,
    autoscaling_pb2,
    batch_pb2,
    certificates_pb2,
    cluster_backups_pb2,
    cluster_pb2,
    cluster_settings_pb2,
    config_pb2,
    coordination_pb2,
    core_pb2,
    extensions_pb2,
    image_pins_pb2,
    image_pulls_pb2,
    images_pb2,
    maintenance_pb2,
    network_pb2,
    networking_pb2,
    pod_classes_pb2,
    policy_pb2,
    rbac_pb2,
    replication_pb2,
    services_pb2,
    snapshot_groups_pb2,
    snapshots_pb2,
    sync_pb2,
    updates_pb2,
    volumes_pb2,
    webhooks_pb2,
)
from h9s.syntax.caches import cached_property

#: Every message that can be stored. Each has `metadata`, as do the kinds that `register` adds.
ApiObject: TypeAlias = (
    core_pb2.Namespace
    | core_pb2.Pod
    | core_pb2.Node
    | core_pb2.Event
    | apps_pb2.ReplicaSet
    | apps_pb2.Deployment
    | config_pb2.ConfigMap
    | config_pb2.Secret
    | config_pb2.ServiceAccount
    | config_pb2.ResourceQuota
    | config_pb2.LimitRange
    | services_pb2.Service
    | services_pb2.Endpoints
    | services_pb2.EndpointSlice
    | volumes_pb2.PersistentVolume
    | volumes_pb2.PersistentVolumeClaim
    | volumes_pb2.StorageClass
    | snapshots_pb2.ClaimSnapshot
    | snapshots_pb2.ClaimRestore
    | replication_pb2.ReplicatedVolume
    | apps_pb2.ReplicationController
    | apps_pb2.StatefulSet
    | apps_pb2.DaemonSet
    | apps_pb2.ControllerRevision
    | batch_pb2.Job
    | batch_pb2.CronJob
    | policy_pb2.PodDisruptionBudget
    | autoscaling_pb2.HorizontalPodAutoscaler
    | networking_pb2.Ingress
    | networking_pb2.IngressClass
    | networking_pb2.NetworkPolicy
    | coordination_pb2.Lease
    | core_pb2.PodTemplate
    | rbac_pb2.Role
    | rbac_pb2.ClusterRole
    | rbac_pb2.RoleBinding
    | rbac_pb2.ClusterRoleBinding
    | pod_classes_pb2.PriorityClass
    | pod_classes_pb2.RuntimeClass
    | extensions_pb2.CustomResourceDefinition
    | extensions_pb2.CustomObject
    | extensions_pb2.APIService
    | webhooks_pb2.MutatingWebhookConfiguration
    | webhooks_pb2.ValidatingWebhookConfiguration
    | admission_policies_pb2.MutatingAdmissionPolicy
    | admission_policies_pb2.MutatingAdmissionPolicyBinding
    | admission_policies_pb2.ValidatingAdmissionPolicy
    | admission_policies_pb2.ValidatingAdmissionPolicyBinding
    | certificates_pb2.CertificateSigningRequest
    | access_pb2.User
    | images_pb2.LoadedImage
    | image_pins_pb2.ImagePin
    | image_pins_pb2.StandbyImageSet
    | cluster_pb2.JoinToken
    | network_pb2.ClusterNetwork
    | network_pb2.Allocation
    | cluster_backups_pb2.BackupTarget
    | cluster_backups_pb2.ClusterBackup
    | cluster_backups_pb2.BackupRestore
    | cluster_settings_pb2.ClusterSettings
    | maintenance_pb2.Maintenance
    | sync_pb2.Sync
    | snapshot_groups_pb2.SnapshotGroup
    | snapshot_groups_pb2.GroupRestore
    | image_pulls_pb2.ImagePull
    | updates_pb2.StackUpdate
)

RBAC_GROUP = "rbac.authorization.k8s.io"
ADMISSION_GROUP = "admissionregistration.k8s.io"
#: The feature level that brought roles, pod templates and the classes of pods.
_ROLES_LEVEL = 4
#: The feature level that brought users, admission webhooks and policies, APIServices and custom kinds.
EXTENSIONS_LEVEL = 5
#: The feature level that brought loaded images, volume snapshots and NFS volumes.
APPLICATIONS_LEVEL = 7
#: The feature level that brought replicated volumes.
REPLICATION_LEVEL = 9
#: The feature level that brought backups to a target.
BACKUPS_LEVEL = 10
#: The feature level that brought CertificateSigningRequests.
_CERTIFICATES_LEVEL = 11
#: The feature level that brought ImagePins and StandbyImageSets.
_IMAGE_PINS_LEVEL = 13
#: The feature level that brought the ClusterSettings.
SETTINGS_LEVEL = 14
#: The feature level that brought reboots and drills.
MAINTENANCE_LEVEL = 15
#: The feature level that brought Syncs.
_SYNC_LEVEL = 15
#: The feature level that brought SnapshotGroups, GroupRestores, ImagePulls and StackUpdates.
UPDATES_LEVEL = 16


# Each built-in kind has one instance, so kinds are compared and hashed by identity, which is much faster.
@dataclass(frozen=True, eq=False)
class Kind:
    """One kind of object. `group` is "" for the core group; `kind` is the CamelCase name."""

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    short_names: tuple[str, ...]
    namespaced: bool
    message: type[ApiObject]
    #: Whether the kind is hidden from users.
    internal: bool = False
    #: Whether its objects can own others, for which the garbage collector watches them. Events and
    #: Leases, for example, cannot, because there are many of them and they change often.
    is_owner: bool = True
    #: Replicas and clients below this feature level do not know it, and must never meet its objects.
    feature_level: int = 0
    #: What `kubectl explain` and OpenAPI say about it.
    description: str = ""
    #: The module in `h9s.api.rules` that has its defaults and its validation, if it needs any.
    rules: str = ""
    #: The format of its objects' names. Events have "path segment", because an Event is named after its
    #: object, which may be a role with a name such as `system:discovery`.
    name_format: Literal["subdomain", "label", "path segment", "user"] = "subdomain"
    #: The columns of `get` between the name and the age: the title, and the path of a field as in the .proto
    #: file. A kind whose cells must be computed has its columns in `h9s.presentation.columns` instead.
    columns: Mapping[str, str] = field(default_factory=dict)
    #: What the default roles allow. "view": all of them read it. "edit": `edit` and `admin` also write it.
    access: Literal["", "view", "edit"] = ""
    #: Whether `kubectl get all` shows it.
    in_all: bool = False
    #: Whether it has the subresource `scale`, for its `spec.replicas`.
    scalable: bool = False
    #: Whether a PUT creates an object that does not exist, as Kubernetes does for some kinds.
    created_on_update: bool = False
    #: Whether a DELETE without a propagation policy leaves the dependents, as Kubernetes does for some kinds.
    orphans_by_default: bool = False
    #: The definition of a custom kind, if it is known: see `CustomKind`.
    definition: extensions_pb2.CustomResourceDefinition | None = None

    @cached_property
    def is_custom(self) -> bool:
        """Whether a CustomResourceDefinition defines it."""
        return self.message is extensions_pb2.CustomObject

    @cached_property
    def built_in_name(self) -> str:
        """The CamelCase name, for rules that go by name.

        It is "" for a custom kind, which may be called Service or Job too.
        """
        return "" if self.is_custom else self.kind

    @property
    def declared_version(self) -> extensions_pb2.CustomResourceDefinitionVersion | None:
        """The entry for `version` in the kind's definition."""
        versions = self.definition.spec.versions if self.definition else ()
        return next((version for version in versions if version.name == self.version), None)

    @property
    def writes_status_apart(self) -> bool:
        """Whether a write of an object leaves its status alone. For a custom kind, its definition says so."""
        version = self.declared_version
        return not self.is_custom or (version is not None and version.subresources.HasField("status"))

    @cached_property
    def api_version(self) -> str:
        """The group and the version as manifests write them, such as `v1` or `apps/v1`."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def is_own(self) -> bool:
        """Whether only h9s has the kind, and Kubernetes does not."""
        return self.group == "h9s.io"

    @cached_property
    def resource(self) -> str:
        """The plural with its group, such as `pods` or `deployments.apps`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @cached_property
    def key_prefix(self) -> str:
        """What all store keys of this kind begin with: `/core/Pod/`, `/apps/Deployment/`."""
        return f"/{self.group or 'core'}/{self.kind}/"

    @cached_property
    def type_url(self) -> str:
        """The name of the kind's message in an Any, such as `type.googleapis.com/h9s.v1.Pod`."""
        return "type.googleapis.com/" + self.message.DESCRIPTOR.full_name

    @cached_property
    def has_spec(self) -> bool:
        """Whether the kind has a spec, whose changes `metadata.generation` counts."""
        return "spec" in self.message.DESCRIPTOR.fields_by_name

    @cached_property
    def has_status(self) -> bool:
        """Whether the kind has a status, written apart from the rest."""
        return "status" in self.message.DESCRIPTOR.fields_by_name

    @property
    def names(self) -> tuple[str, ...]:
        """All lower-case names that users may write for the kind."""
        return (self.kind.lower(), self.plural, self.singular, *self.short_names)


def _kind(
    message: type[ApiObject], api_version: str, names: str, *, namespaced: bool = True, **rest: Any
) -> Kind:
    """Describe a built-in kind. `names` holds the plural and then the short names, separated by spaces."""
    group, _, version = api_version.rpartition("/")
    kind = message.__name__
    plural, *short_names = names.split()
    return Kind(group, version, kind, plural, kind.lower(), tuple(short_names), namespaced, message, **rest)


_RBAC = f"{RBAC_GROUP}/v1"
_ADMISSION = f"{ADMISSION_GROUP}/v1"

#: Discovery and `howbectl api-resources` have them in this order.
# fmt: off
BUILT_IN = (
    _kind(core_pb2.Namespace, "v1", "namespaces ns", namespaced=False, rules="cluster", access="view",
          name_format="label",
          description="A named group of objects. Deleting it deletes them."),
    _kind(core_pb2.Node, "v1", "nodes no", namespaced=False, rules="cluster",
          description="A machine that runs pods."),
    _kind(core_pb2.Pod, "v1", "pods po", rules="pods", access="edit", in_all=True,
          description="One or more containers that run together on a node and share an address and"
          " volumes."),
    _kind(core_pb2.Event, "v1", "events ev", rules="cluster", access="edit", name_format="path segment",
          is_owner=False, created_on_update=True,
          description="A short-lived note on something that happened to an object."),
    _kind(config_pb2.ConfigMap, "v1", "configmaps cm", rules="config", access="edit",
          description="Settings that pods read as environment variables or files."),
    _kind(config_pb2.Secret, "v1", "secrets", rules="config",
          description="Passwords, keys or certificates that pods read as environment variables or files."),
    _kind(config_pb2.ServiceAccount, "v1", "serviceaccounts sa", access="edit",
          description="An account that pods run under, with the Secrets for pulling their images."),
    _kind(config_pb2.ResourceQuota, "v1", "resourcequotas quota", rules="config", access="view",
          description="Limits the sum of the resources and the number of objects in a namespace."),
    _kind(config_pb2.LimitRange, "v1", "limitranges limits", rules="config", access="view", is_owner=False,
          created_on_update=True,
          description="Defaults and bounds for the resources of each container, pod or claim in a"
          " namespace."),
    _kind(volumes_pb2.PersistentVolume, "v1", "persistentvolumes pv", namespaced=False,
          rules="persistent_volumes",
          description="Storage that outlives pods."),
    _kind(volumes_pb2.PersistentVolumeClaim, "v1", "persistentvolumeclaims pvc", rules="persistent_volumes",
          access="edit",
          description="A request for storage, which pods mount once a volume is bound to it."),
    _kind(services_pb2.Service, "v1", "services svc", rules="services", access="edit", name_format="label",
          in_all=True, created_on_update=True,
          description="A stable name and address that spreads connections over a set of pods."),
    # The default roles only read Endpoints, because a writer can send traffic to pods of other namespaces.
    _kind(services_pb2.Endpoints, "v1", "endpoints ep", rules="networking", access="view",
          created_on_update=True,
          description="All addresses that the Service of the same name routes to."),
    _kind(apps_pb2.ReplicationController, "v1", "replicationcontrollers rc", rules="workloads", access="edit",
          in_all=True, scalable=True, orphans_by_default=True,
          description="The older form of a ReplicaSet, with a simpler selector."),
    _kind(core_pb2.PodTemplate, "v1", "podtemplates", rules="pods", feature_level=_ROLES_LEVEL,
          description="A stored template for pods."),
    _kind(apps_pb2.ReplicaSet, "apps/v1", "replicasets rs", rules="workloads", access="edit", in_all=True,
          scalable=True,
          description="Keeps a number of identical pods running. Usually a Deployment manages it."),
    _kind(apps_pb2.Deployment, "apps/v1", "deployments deploy", rules="workloads", access="edit", in_all=True,
          scalable=True,
          description="Keeps a number of identical pods running, and replaces them step by step when its "
          "template changes."),
    _kind(apps_pb2.StatefulSet, "apps/v1", "statefulsets sts", rules="workloads", access="edit", in_all=True,
          scalable=True,
          description="Runs numbered pods that keep their names and volumes."),
    _kind(apps_pb2.DaemonSet, "apps/v1", "daemonsets ds", rules="workloads", access="edit", in_all=True,
          description="Runs one pod on each matching node."),
    _kind(apps_pb2.ControllerRevision, "apps/v1", "controllerrevisions", rules="workloads", access="view",
          description="One version of the pod template of a StatefulSet or DaemonSet, kept for rollbacks."),
    _kind(batch_pb2.Job, "batch/v1", "jobs", rules="jobs", access="edit", in_all=True,
          orphans_by_default=True,
          description="Runs pods until enough of them have succeeded."),
    _kind(batch_pb2.CronJob, "batch/v1", "cronjobs cj", rules="jobs", access="edit", in_all=True,
          description="Starts Jobs on a schedule."),
    _kind(policy_pb2.PodDisruptionBudget, "policy/v1", "poddisruptionbudgets pdb", rules="scaling",
          access="edit",
          description="Limits how many of a set of pods may be evicted at a time."),
    _kind(autoscaling_pb2.HorizontalPodAutoscaler, "autoscaling/v2", "horizontalpodautoscalers hpa",
          rules="scaling", access="edit", in_all=True,
          description="Sets the number of replicas of a workload based on the CPU or memory that its pods "
          "use."),
    _kind(volumes_pb2.StorageClass, "storage.k8s.io/v1", "storageclasses sc", namespaced=False,
          rules="persistent_volumes",
          description="Defines how volumes are provisioned for the claims that use this class."),
    _kind(services_pb2.EndpointSlice, "discovery.k8s.io/v1", "endpointslices", rules="networking",
          access="view",
          description="A subset of the addresses that a Service routes to."),
    _kind(networking_pb2.Ingress, "networking.k8s.io/v1", "ingresses ing", rules="networking", access="edit",
          description="Routes HTTP requests from outside the cluster to Services, by host and path."),
    _kind(networking_pb2.IngressClass, "networking.k8s.io/v1", "ingressclasses", namespaced=False,
          rules="networking", is_owner=False,
          columns={"Controller": "spec.controller", "Parameters": "spec.parameters.name"},
          description="Names the controller that serves a set of Ingresses."),
    _kind(networking_pb2.NetworkPolicy, "networking.k8s.io/v1", "networkpolicies netpol", rules="networking",
          access="edit",
          description="Defines which connections to and from some pods are allowed."),
    _kind(coordination_pb2.Lease, "coordination.k8s.io/v1", "leases", rules="cluster", is_owner=False,
          created_on_update=True, columns={"Holder": "spec.holder_identity"},
          description="A lock that expires unless its holder renews it. Used for heartbeats and to elect"
          " leaders."),
    _kind(rbac_pb2.Role, _RBAC, "roles", rules="rbac", feature_level=_ROLES_LEVEL, name_format="path segment",
          created_on_update=True,
          description="A set of permissions in one namespace."),
    _kind(rbac_pb2.ClusterRole, _RBAC, "clusterroles", namespaced=False, rules="rbac",
          feature_level=_ROLES_LEVEL, name_format="path segment", created_on_update=True,
          description="A set of permissions that belongs to no namespace."),
    _kind(rbac_pb2.RoleBinding, _RBAC, "rolebindings", rules="rbac", feature_level=_ROLES_LEVEL,
          name_format="path segment", created_on_update=True,
          description="Grants a Role or ClusterRole to users, groups or ServiceAccounts in one namespace."),
    _kind(rbac_pb2.ClusterRoleBinding, _RBAC, "clusterrolebindings", namespaced=False, rules="rbac",
          feature_level=_ROLES_LEVEL, name_format="path segment", created_on_update=True,
          description="Grants a ClusterRole to users, groups or ServiceAccounts in the whole cluster."),
    _kind(pod_classes_pb2.PriorityClass, "scheduling.k8s.io/v1", "priorityclasses pc", namespaced=False,
          rules="pod_classes", feature_level=_ROLES_LEVEL,
          description="Gives a name to a priority of pods."),
    _kind(pod_classes_pb2.RuntimeClass, "node.k8s.io/v1", "runtimeclasses", namespaced=False,
          rules="pod_classes", feature_level=_ROLES_LEVEL, created_on_update=True,
          columns={"Handler": "handler"},
          description="Gives a name to a configuration of the container runtime."),
    _kind(extensions_pb2.CustomResourceDefinition, "apiextensions.k8s.io/v1",
          "customresourcedefinitions crd crds", namespaced=False, rules="definitions",
          feature_level=EXTENSIONS_LEVEL,
          description="Adds a kind to the API. Its name is PLURAL.GROUP. Deleting it deletes all its"
          " objects."),
    _kind(extensions_pb2.APIService, "apiregistration.k8s.io/v1", "apiservices", namespaced=False,
          rules="api_services", feature_level=EXTENSIONS_LEVEL, name_format="path segment",
          description="Sends the requests for one version of an API group to a Service."),
    _kind(webhooks_pb2.MutatingWebhookConfiguration, _ADMISSION, "mutatingwebhookconfigurations",
          namespaced=False, rules="webhooks", feature_level=EXTENSIONS_LEVEL,
          description="Registers HTTPS servers that can change or reject objects before they are stored."),
    _kind(webhooks_pb2.ValidatingWebhookConfiguration, _ADMISSION, "validatingwebhookconfigurations",
          namespaced=False, rules="webhooks", feature_level=EXTENSIONS_LEVEL,
          description="Registers HTTPS servers that can reject requests, after all changes to the object are "
          "made."),
    _kind(admission_policies_pb2.MutatingAdmissionPolicy, _ADMISSION, "mutatingadmissionpolicies",
          namespaced=False, rules="admission_policies", feature_level=EXTENSIONS_LEVEL,
          description="Changes objects before they are stored, with CEL expressions. It takes effect only "
          "with a binding."),
    _kind(admission_policies_pb2.MutatingAdmissionPolicyBinding, _ADMISSION,
          "mutatingadmissionpolicybindings", namespaced=False, rules="admission_policies",
          feature_level=EXTENSIONS_LEVEL,
          description="Defines where a MutatingAdmissionPolicy applies, and with which parameters."),
    _kind(admission_policies_pb2.ValidatingAdmissionPolicy, _ADMISSION, "validatingadmissionpolicies",
          namespaced=False, rules="admission_policies", feature_level=EXTENSIONS_LEVEL,
          description="Checks requests with CEL expressions. It takes effect only with a binding."),
    _kind(admission_policies_pb2.ValidatingAdmissionPolicyBinding, _ADMISSION,
          "validatingadmissionpolicybindings", namespaced=False, rules="admission_policies",
          feature_level=EXTENSIONS_LEVEL,
          description="Defines where a ValidatingAdmissionPolicy applies, with which parameters, and what "
          "happens on a failure."),
    _kind(certificates_pb2.CertificateSigningRequest, "certificates.k8s.io/v1",
          "certificatesigningrequests csr", namespaced=False, rules="certificates",
          feature_level=_CERTIFICATES_LEVEL, name_format="path segment",
          description="Asks a signer for a certificate, which it issues once the request is approved."),
    _kind(snapshots_pb2.ClaimSnapshot, "h9s.io/v1", "claimsnapshots", rules="snapshots",
          feature_level=APPLICATIONS_LEVEL, access="edit",
          description="The content of a claim at one moment. Deleting it frees the disk."),
    _kind(snapshots_pb2.ClaimRestore, "h9s.io/v1", "claimrestores", rules="snapshots",
          feature_level=APPLICATIONS_LEVEL, access="edit",
          description="A request to fill a claim with the content of a ClaimSnapshot or of another claim."),
    _kind(snapshot_groups_pb2.SnapshotGroup, "h9s.io/v1", "snapshotgroups", rules="snapshot_groups",
          feature_level=UPDATES_LEVEL, access="edit",
          description="The content of several claims at one instant, such as a stack's checkpoint."),
    _kind(snapshot_groups_pb2.GroupRestore, "h9s.io/v1", "grouprestores", rules="snapshot_groups",
          feature_level=UPDATES_LEVEL, access="edit",
          columns={"Group": "spec.group_name", "Status": "status.phase", "Message": "status.message"},
          description="A request to give the claims of a SnapshotGroup their content back, all together."),
    _kind(access_pb2.User, "h9s.io/v1", "users", namespaced=False, rules="users",
          feature_level=EXTENSIONS_LEVEL, name_format="user", columns={"Groups": "spec.groups"},
          description="A person or program with certificates of its own. Deleting it revokes them all."),
    _kind(images_pb2.LoadedImage, "h9s.io/v1", "loadedimages", namespaced=False, rules="loaded_images",
          feature_level=APPLICATIONS_LEVEL,
          description="An image that every node has without a registry. `howbectl image load` creates it."),
    _kind(image_pins_pb2.ImagePin, "h9s.io/v1", "imagepins", rules="image_pins", access="view",
          feature_level=_IMAGE_PINS_LEVEL,
          description="Records which images the pods of one revision of a workload run. Nodes write it."),
    _kind(image_pulls_pb2.ImagePull, "h9s.io/v1", "imagepulls", rules="image_pulls", access="edit",
          feature_level=UPDATES_LEVEL,
          description="A request to get the images of a workload's next pods onto their nodes."),
    _kind(image_pins_pb2.StandbyImageSet, "h9s.io/v1", "standbyimagesets", namespaced=False,
          rules="image_pins", feature_level=_IMAGE_PINS_LEVEL,
          description="The images that the node of this name keeps for pods that it would take over."),
    _kind(cluster_pb2.JoinToken, "h9s.io/v1", "jointokens", namespaced=False, rules="cluster", internal=True,
          is_owner=False),
    _kind(network_pb2.ClusterNetwork, "h9s.io/v1", "clusternetworks", namespaced=False,
          rules="cluster_network",
          description='The address ranges and DNS settings of the cluster. There is one, named "cluster".'),
    _kind(network_pb2.Allocation, "h9s.io/v1", "allocations", namespaced=False, is_owner=False,
          description="An address, port or range that the cluster has given to one owner."),
    _kind(replication_pb2.ReplicatedVolume, "h9s.io/v1", "replicatedvolumes", namespaced=False,
          rules="replication", feature_level=REPLICATION_LEVEL,
          description="Records where the copies of a replicated volume are, and which of them are up to "
          "date."),
    _kind(cluster_backups_pb2.BackupTarget, "h9s.io/v1", "backuptargets", namespaced=False, rules="backups",
          feature_level=BACKUPS_LEVEL, name_format="label",
          columns={"URL": "spec.url", "Schedule": "spec.schedule", "Status": "status.phase"},
          description="A place outside the cluster for backups, with their schedule and retention."),
    _kind(cluster_backups_pb2.ClusterBackup, "h9s.io/v1", "clusterbackups", namespaced=False, rules="backups",
          feature_level=BACKUPS_LEVEL, columns={"Target": "spec.target_name", "Status": "status.phase"},
          description="A backup of the cluster's objects, keys, volumes and loaded images."),
    _kind(cluster_backups_pb2.BackupRestore, "h9s.io/v1", "backuprestores", namespaced=False, rules="backups",
          feature_level=BACKUPS_LEVEL,
          columns={"Backup": "spec.backup_name", "Status": "status.phase", "Message": "status.message"},
          description="A request to restore a namespace, a stack or a claim from a ClusterBackup."),
    _kind(cluster_settings_pb2.ClusterSettings, "h9s.io/v1", "clustersettings", namespaced=False,
          rules="cluster_settings", feature_level=SETTINGS_LEVEL, is_owner=False,
          columns={"VIP": "spec.machine_defaults.vip", "Ingress": "spec.machine_defaults.ingress"},
          description='Settings of the cluster, and defaults for new machines. Its name is "cluster".'),
    _kind(maintenance_pb2.Maintenance, "h9s.io/v1", "maintenances", namespaced=False, rules="maintenance",
          feature_level=MAINTENANCE_LEVEL, is_owner=False,
          columns={"Action": "spec.action", "Status": "status.phase", "Message": "status.message"},
          description="A request to reboot or upgrade machines in turn, or to disconnect one in a drill."),
    _kind(sync_pb2.Sync, "h9s.io/v1", "syncs", namespaced=False, rules="syncs", name_format="label",
          feature_level=_SYNC_LEVEL, is_owner=False,
          description="A Git repository whose Compose files and manifests the cluster deploys."),
    _kind(updates_pb2.StackUpdate, "h9s.io/v1", "stackupdates", rules="stack_updates",
          feature_level=UPDATES_LEVEL, access="edit",
          columns={"Action": "spec.action", "Author": "spec.author", "Refused": "spec.refusal.cause"},
          description="The last update of a stack, while it is rehearsed and after it was refused."),
)
# fmt: on

#: The feature level from which on all kinds of this version are known.
ALL_KINDS_LEVEL = max(kind.feature_level for kind in BUILT_IN)
