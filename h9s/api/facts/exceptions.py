"""What the generated table of Kubernetes' types (`table.py`) does not say, and where h9s differs from it.

Keys are names of messages; fields have their JSON names. A message that follows the table, or that Kubernetes
does not have, needs no entry. Fields that have no effect in h9s are in `manifests.unsupported_fields`.
"""

from __future__ import annotations


def _table(**fields: str) -> dict[str, tuple[str, ...]]:
    """Return a table from arguments of the form `Message="field1 field2"`."""
    return {message: tuple(names.split()) for message, names in fields.items()}


# What Kubernetes says only in its Go source. There, a field that is not a pointer has no "unset": it is
# written with its zero value, and typed clients rely on that.

#: Written even if unset, as required fields are: as zero, as an empty list or object, or as null for a time.
ALSO_WRITTEN = _table(
    ClusterRole="rules",
    ContainerImage="names",
    ContainerStateTerminated="finishedAt startedAt",
    ControllerRevision="revision",
    EndpointSlice="endpoints ports",
    EndpointSlicePort="name",
    Event="eventTime firstTimestamp lastTimestamp reportingComponent reportingInstance",
    EventSeries="count lastObservedTime",
    HorizontalPodAutoscalerStatus="currentMetrics currentReplicas",
    HostPathVolumeSource="type",
    LeaseSpec="leaseTransitions",
    NetworkPolicySpec="podSelector",
    PodDisruptionBudgetStatus="currentHealthy desiredHealthy disruptionsAllowed expectedPods",
    PriorityClass="value",
    ProjectedVolumeSource="sources",
    Role="rules",
    StatefulSetSpec="serviceName",
    StatefulSetStatus="availableReplicas",
)

#: Objects that are always written, and for which empty and unset are the same. This also holds for every
#: `metadata`, and for a `spec` or `status` beside it.
EMBEDDED = _table(
    Container="resources",
    ContainerStatus="state lastState",
    DaemonSetSpec="updateStrategy",
    DeploymentSpec="strategy",
    Endpoint="conditions",
    EphemeralContainer="resources",
    Event="involvedObject source",
    IngressServiceBackend="port",
    IngressStatus="loadBalancer",
    NodeDaemonEndpoints="kubeletEndpoint",
    NodeStatus="daemonEndpoints nodeInfo",
    PersistentVolumeClaimSpec="resources",
    PodSpec="securityContext",
    PodTemplate="template",
    ReplicaSetSpec="template",
    ServiceStatus="loadBalancer",
    StatefulSetSpec="updateStrategy",
)

#: h9s tells zero from unset in these fields, and Kubernetes does not.
ZERO_IS_UNSET = _table(
    ContainerImage="sizeBytes",
    PersistentVolumeSpec="storageClassName",
    Probe="failureThreshold initialDelaySeconds periodSeconds successThreshold timeoutSeconds",
    ResourceFieldSelector="divisor",
    ServicePort="targetPort",
    ServiceSpec="healthCheckNodePort",
)

#: Messages whose other fields depend on their `type`.
DISCRIMINATED_UNIONS = ("DaemonSetUpdateStrategy", "DeploymentStrategy", "StatefulSetUpdateStrategy")
#: Fields of which only one can be set. The same holds for the sources of volumes and the handlers of probes.
UNIONS = _table(
    EnvVar="value valueFrom",
    EnvVarSource="configMapKeyRef fieldRef resourceFieldRef secretKeyRef",
    IngressBackend="resource service",
    LifecycleHandler="exec httpGet sleep tcpSocket",
    PodDisruptionBudgetSpec="maxUnavailable minAvailable",
)
#: The messages that have such sources or handlers, each with the type in the table that lists them.
INLINE_UNIONS = {
    "PersistentVolumeSpec": "v1.PersistentVolumeSource",
    "Probe": "v1.ProbeHandler",
    "Volume": "v1.VolumeSource",
}

# Where h9s differs.

#: Kubernetes' types for the messages that h9s has named differently, because all its messages share one
#: namespace. Condition has "", because it stands for a different type in each kind.
TYPE_NAMES = {
    "APIServiceReference": "apiregistration.k8s.io/v1.ServiceReference",
    "Condition": "",
    "EndpointSlicePort": "discovery.k8s.io/v1.EndpointPort",
    "ExtraValue": "certificates.k8s.io/v1.ExtraValue",
    "PolicyMutation": "admissionregistration.k8s.io/v1.Mutation",
}

#: What the apiserver records for h9s' own programs. JSON and YAML never have these fields, so that clients of
#: Kubernetes find nothing that they do not know, and no difference from what they have applied.
NOT_IN_MANIFESTS = _table(
    Condition="details", ContainerStateWaiting="fault volumePaths", Pod="createdWithNode"
)

#: Maps whose entries are merged one by one, although Kubernetes treats them as one value.
MERGED_MAPS = _table(Scheduling="nodeSelector")

#: Required by Kubernetes, but optional in h9s' OpenAPI. So are all fields of a status, and all fields of
#: types that h9s lacks.
OPTIONAL_IN_OPENAPI = _table(
    ContainerResizePolicy="resourceName restartPolicy",
    ContainerRestartRule="action",
    ContainerRestartRuleOnExitCodes="operator",
    ContainerStateTerminated="exitCode",
    ControllerRevision="data",
    CronJob="spec",
    DaemonEndpoint="Port",
    DaemonSet="spec",
    Deployment="spec",
    Event="metadata",
    ForZone="name",
    HorizontalPodAutoscaler="spec",
    HostIP="ip",
    IngressClassParametersReference="kind name",
    NodeAddress="address type",
    NodeSystemInfo="architecture bootID containerRuntimeVersion kernelVersion "
    "kubeProxyVersion kubeletVersion machineID operatingSystem osImage systemUUID",
    PodFailurePolicyOnPodConditionsPattern="type",
    PodIP="ip",
    ReplicaSet="spec",
    ServiceReference="name namespace",
    StatefulSet="spec",
    ValidatingAdmissionPolicyBinding="spec",
    ValidatingAdmissionPolicyBindingSpec="policyName validationActions",
)
#: Required in h9s' OpenAPI, although the table does not say so.
REQUIRED_IN_OPENAPI = _table(
    Binding="target",
    ClaimRestoreSpec="claimName",
    ClaimSnapshotSpec="claimName",
    ControllerRevision="revision",
    GroupRestoreSpec="groupName",
    ImagePullSpec="workloadKind workloadName",
    Mutation="patchType",
    PriorityClass="value",
    ValidationRule="rule",
)
