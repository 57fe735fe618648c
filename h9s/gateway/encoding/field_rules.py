"""Where Kubernetes' JSON does not follow from h9s' messages.

Kubernetes' types are Go structs. A field that is not a pointer has no "unset": it is written with its zero
value, and typed clients rely on that. Keys are names of messages; fields have their JSON names.
"""

from __future__ import annotations


def _table(**fields: str) -> dict[str, tuple[str, ...]]:
    return {message: tuple(names.split()) for message, names in fields.items()}


#: Written even if unset: as zero, as an empty list or object, or as null for a time. Fields that no valid
#: object can lack are not listed.
ALWAYS_WRITTEN = _table(
    ContainerImage="names",
    ContainerResourceMetricStatus="name container",
    ContainerStateTerminated="exitCode startedAt finishedAt",
    ContainerStatus="name ready restartCount image imageID",
    ControllerRevision="revision",
    DaemonEndpoint="Port",
    DaemonSetStatus="currentNumberScheduled desiredNumberScheduled numberMisscheduled numberReady",
    Endpoint="addresses",
    EndpointSlice="endpoints ports",
    EndpointSlicePort="name",
    Event="firstTimestamp lastTimestamp eventTime reportingComponent reportingInstance",
    HorizontalPodAutoscalerStatus="currentMetrics currentReplicas desiredReplicas",
    HostPathVolumeSource="type",
    LeaseSpec="leaseTransitions",
    NetworkPolicySpec="podSelector",
    NodeSystemInfo="machineID kernelVersion osImage containerRuntimeVersion kubeletVersion operatingSystem "
    "architecture",
    ProjectedVolumeSource="sources",
    StatefulSetSpec="serviceName",
    StatefulSetStatus="replicas availableReplicas",
    Role="rules",
    ClusterRole="rules",
    PriorityClass="value",
    PodDisruptionBudgetStatus="currentHealthy desiredHealthy disruptionsAllowed expectedPods",
    ReplicaSetStatus="replicas",
    ReplicationControllerStatus="replicas",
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

#: Strings that clients require and h9s does not have. They are written empty.
NOT_STORED = _table(NodeSystemInfo="bootID kubeProxyVersion systemUUID")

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
