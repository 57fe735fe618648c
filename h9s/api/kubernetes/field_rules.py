"""Where Kubernetes' JSON does not follow from h9s' messages.

Kubernetes' types are Go structs. A field that is not a pointer has no "unset": it is written with its zero
value, and typed clients rely on that. Keys are names of messages; fields have their JSON names.
"""

from __future__ import annotations


def _table(**fields: str) -> dict[str, tuple[str, ...]]:
    return {message: tuple(names.split()) for message, names in fields.items()}


#: Written even if unset: as zero, as an empty list or object, or as null for a time.
ALWAYS_WRITTEN = _table(
    AppArmorProfile="type",
    ClusterRole="rules",
    ClusterRoleBinding="roleRef",
    ConfigMapKeySelector="key",
    Container="name",
    ContainerImage="names",
    ContainerPort="containerPort",
    ContainerResizePolicy="resourceName restartPolicy",
    ContainerResourceMetricSource="name container target",
    ContainerResourceMetricStatus="name container current",
    ContainerRestartRule="action",
    ContainerRestartRuleOnExitCodes="operator",
    ContainerStateTerminated="exitCode startedAt finishedAt",
    ContainerStatus="name ready restartCount image imageID",
    ControllerRevision="revision data",
    CronJobSpec="jobTemplate schedule",
    CrossVersionObjectReference="name kind",
    DaemonEndpoint="Port",
    DaemonSetSpec="selector template",
    DaemonSetStatus="currentNumberScheduled desiredNumberScheduled numberMisscheduled numberReady",
    DeploymentSpec="selector template",
    DownwardAPIVolumeFile="path",
    Endpoint="addresses",
    EndpointAddress="ip",
    EndpointPort="port",
    EndpointSlice="endpoints ports addressType",
    EndpointSlicePort="name",
    EnvVar="name",
    EphemeralContainer="name",
    Event="firstTimestamp lastTimestamp eventTime reportingComponent reportingInstance",
    EventSeries="count lastObservedTime",
    ExternalMetricSource="metric target",
    ExternalMetricStatus="current metric",
    ForZone="name",
    GRPCAction="port",
    HPAScalingPolicy="periodSeconds type value",
    HTTPGetAction="port",
    HTTPHeader="name value",
    HTTPIngressPath="backend pathType",
    HTTPIngressRuleValue="paths",
    HorizontalPodAutoscalerSpec="maxReplicas scaleTargetRef",
    HorizontalPodAutoscalerStatus="currentMetrics currentReplicas desiredReplicas",
    HostAlias="ip",
    HostIP="ip",
    HostPathVolumeSource="type path",
    IPBlock="cidr",
    IngressClassParametersReference="name kind",
    IngressPortStatus="port protocol",
    IngressServiceBackend="name",
    JobSpec="template",
    KeyToPath="key path",
    LabelSelectorRequirement="key operator",
    LeaseSpec="leaseTransitions",
    LimitRangeItem="type",
    LimitRangeSpec="limits",
    LocalVolumeSource="path",
    MetricIdentifier="name",
    MetricSpec="type",
    MetricStatus="type",
    MetricTarget="type",
    NetworkPolicySpec="podSelector",
    NodeAddress="type address",
    NodeSelector="nodeSelectorTerms",
    NodeSelectorRequirement="key operator",
    NodeSystemInfo="machineID kernelVersion osImage containerRuntimeVersion kubeletVersion operatingSystem "
    "architecture bootID kubeProxyVersion systemUUID",
    ObjectFieldSelector="fieldPath",
    ObjectMetricSource="describedObject metric target",
    ObjectMetricStatus="current describedObject metric",
    OwnerReference="apiVersion kind name uid",
    PersistentVolumeClaimVolumeSource="claimName",
    PodAffinityTerm="topologyKey",
    PodDisruptionBudgetStatus="currentHealthy desiredHealthy disruptionsAllowed expectedPods",
    PodFailurePolicy="rules",
    PodFailurePolicyOnExitCodesRequirement="operator values",
    PodFailurePolicyOnPodConditionsPattern="type",
    PodFailurePolicyRule="action",
    PodIP="ip",
    PodOS="name",
    PodReadinessGate="conditionType",
    PodSchedulingGate="name",
    PodSpec="containers",
    PodsMetricSource="metric target",
    PodsMetricStatus="current metric",
    PolicyRule="verbs",
    PortStatus="port protocol",
    PreferredSchedulingTerm="preference weight",
    PriorityClass="value",
    ProjectedVolumeSource="sources",
    ReplicaSetSpec="selector",
    ReplicaSetStatus="replicas",
    ReplicationControllerStatus="replicas",
    ResourceFieldSelector="resource",
    ResourceMetricSource="name target",
    ResourceMetricStatus="name current",
    Role="rules",
    RoleBinding="roleRef",
    RoleRef="kind name",
    RuntimeClass="handler",
    ScopedResourceSelectorRequirement="operator scopeName",
    SeccompProfile="type",
    SecretKeySelector="key",
    ServiceAccountTokenProjection="path",
    ServicePort="port",
    SleepAction="seconds",
    StatefulSetSpec="serviceName selector template",
    StatefulSetStatus="replicas availableReplicas",
    StorageClass="provisioner",
    Subject="kind name",
    SuccessPolicy="rules",
    Sysctl="name value",
    TCPSocketAction="port",
    Taint="effect key",
    TopologySelectorLabelRequirement="key values",
    TopologySpreadConstraint="maxSkew topologyKey whenUnsatisfiable",
    TypedLocalObjectReference="name kind",
    TypedObjectReference="name kind",
    Volume="name",
    VolumeDevice="name devicePath",
    VolumeMount="name mountPath",
    WeightedPodAffinityTerm="podAffinityTerm weight",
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

#: Times with six digits after the second. All others have whole seconds.
MICRO_TIMES = _table(Event="eventTime", EventSeries="lastObservedTime", LeaseSpec="acquireTime renewTime")

#: h9s has one message for all conditions, while Kubernetes has a type for each kind. These fields are in
#: only some of its types.
OPTIONAL_CONDITION_FIELDS = ("observedGeneration", "lastUpdateTime", "lastHeartbeatTime", "lastProbeTime")
#: Which of them the conditions in a message have.
CONDITION_FIELDS = _table(
    DeploymentStatus="lastUpdateTime",
    HorizontalPodAutoscalerStatus="observedGeneration",
    JobStatus="lastProbeTime",
    NodeStatus="lastHeartbeatTime",
    PersistentVolumeClaimStatus="lastProbeTime",
    PodDisruptionBudgetStatus="observedGeneration",
    PodStatus="observedGeneration lastProbeTime",
    ServiceStatus="observedGeneration",
)
#: Messages whose conditions must have a reason and a message.
STANDARD_CONDITIONS = frozenset({"PodDisruptionBudgetStatus", "ServiceStatus"})
