# What the messages do not say about Kubernetes' types. A type is a name, "[]T" or "map[string]T".

# Types without a message.
other:
  Binding: {metadata: ObjectMeta, target: ObjectReference}
  ContainerMetrics: {name: string, usage: "map[string]Quantity"}
  DeleteOptions:
    apiVersion: string
    dryRun: "[]string"
    gracePeriodSeconds: int64
    kind: string
    orphanDependents: boolean
    preconditions: Preconditions
    propagationPolicy: string
  Eviction: {metadata: ObjectMeta, deleteOptions: DeleteOptions}
  ListMeta: {continue: string, remainingItemCount: int64, resourceVersion: string, selfLink: string}
  NodeMetrics: {metadata: ObjectMeta, timestamp: Time, usage: "map[string]Quantity", window: string}
  NonResourceAttributes: {path: string, verb: string}
  NonResourceRule: {nonResourceURLs: "[]string", verbs: "[]string"}
  PodMetrics: {metadata: ObjectMeta, containers: "[]ContainerMetrics", timestamp: Time, window: string}
  Preconditions: {resourceVersion: string, uid: string}
  ResourceAttributes:
    {group: string, name: string, namespace: string, resource: string, subresource: string, verb: string,
     version: string}
  ResourceRule: {apiGroups: "[]string", resourceNames: "[]string", resources: "[]string", verbs: "[]string"}
  RollbackConfig: {revision: int64}
  Scale: {metadata: ObjectMeta, spec: ScaleSpec, status: ScaleStatus}
  ScaleSpec: {replicas: int32}
  ScaleStatus: {replicas: int32, selector: string}
  SelfSubjectAccessReview:
    {metadata: ObjectMeta, spec: SelfSubjectAccessReviewSpec, status: SubjectAccessReviewStatus}
  SelfSubjectAccessReviewSpec:
    {nonResourceAttributes: NonResourceAttributes, resourceAttributes: ResourceAttributes}
  SelfSubjectReview: {metadata: ObjectMeta, status: SelfSubjectReviewStatus}
  SelfSubjectReviewStatus: {userInfo: UserInfo}
  SelfSubjectRulesReview:
    {metadata: ObjectMeta, spec: SelfSubjectRulesReviewSpec, status: SubjectRulesReviewStatus}
  SelfSubjectRulesReviewSpec: {namespace: string}
  Status:
    {apiVersion: string, code: int32, details: StatusDetails, kind: string, message: string,
     metadata: ListMeta, reason: string, status: string}
  StatusCause: {field: string, message: string, reason: string}
  StatusDetails:
    {causes: "[]StatusCause", group: string, kind: string, name: string, retryAfterSeconds: int32, uid: string}
  SubjectAccessReviewStatus: {allowed: boolean, denied: boolean, evaluationError: string, reason: string}
  SubjectRulesReviewStatus:
    evaluationError: string
    incomplete: boolean
    nonResourceRules: "[]NonResourceRule"
    resourceRules: "[]ResourceRule"
  UserInfo: {extra: "map[string][]string", groups: "[]string", uid: string, username: string}

# How types differ in a version that is not the stored one. A field that is named here is optional in that
# version; null: the version does not have it.
versions:
  apps/v1beta1:
    DeploymentSpec: &deployment {rollbackTo: RollbackConfig, selector: LabelSelector}
    StatefulSetSpec: {selector: LabelSelector}
  autoscaling/v1:
    HorizontalPodAutoscalerSpec: {behavior: null, metrics: null, targetCPUUtilizationPercentage: int32}
    HorizontalPodAutoscalerStatus:
      {conditions: null, currentCPUUtilizationPercentage: int32, currentMetrics: null}
  autoscaling/v2beta1:
    HorizontalPodAutoscalerSpec: {behavior: null}
    ResourceMetricSource: &target {target: null, targetAverageUtilization: int32, targetAverageValue: Quantity}
    ResourceMetricStatus: &current
      {current: null, currentAverageUtilization: int32, currentAverageValue: Quantity}
    ContainerResourceMetricSource: *target
    ContainerResourceMetricStatus: *current
    ExternalMetricSource:
      {metric: null, metricName: string, metricSelector: LabelSelector, target: null,
       targetAverageValue: Quantity, targetValue: Quantity}
    ExternalMetricStatus:
      {current: null, currentAverageValue: Quantity, currentValue: Quantity, metric: null, metricName: string,
       metricSelector: LabelSelector}
    ObjectMetricSource:
      {averageValue: Quantity, describedObject: null, metric: null, metricName: string,
       selector: LabelSelector, target: CrossVersionObjectReference, targetValue: Quantity}
    ObjectMetricStatus:
      {averageValue: Quantity, current: null, currentValue: Quantity, describedObject: null, metric: null,
       metricName: string, selector: LabelSelector, target: CrossVersionObjectReference}
    PodsMetricSource:
      {metric: null, metricName: string, selector: LabelSelector, target: null, targetAverageValue: Quantity}
    PodsMetricStatus:
      {current: null, currentAverageValue: Quantity, metric: null, metricName: string, selector: LabelSelector}
  discovery.k8s.io/v1beta1:
    Endpoint: {deprecatedTopology: null, topology: "map[string]string", zone: null}
  events.k8s.io/v1:
    Event:
      count: null
      deprecatedCount: int32
      deprecatedFirstTimestamp: Time
      deprecatedLastTimestamp: Time
      deprecatedSource: EventSource
      firstTimestamp: null
      involvedObject: null
      lastTimestamp: null
      message: null
      note: string
      regarding: ObjectReference
      reportingComponent: null
      reportingController: string
      source: null
  networking.k8s.io/v1beta1: &ingress
    HTTPIngressPath: {pathType: string}
    IngressBackend: {service: null, serviceName: string, servicePort: IntOrString}
    IngressSpec: {backend: IngressBackend, defaultBackend: null}
  extensions/v1beta1:
    <<: *ingress
    DaemonSetSpec: {selector: LabelSelector, templateGeneration: int64}
    DeploymentSpec: *deployment
    ReplicaSetSpec: {selector: LabelSelector}

# The fields that a manifest must have.
required:
  AppArmorProfile: [type]
  Binding: [target]
  ClusterRoleBinding: [roleRef]
  ConfigMapKeySelector: [key]
  Container: [name]
  ContainerPort: [containerPort]
  ContainerResourceMetricSource: [container, name, target]
  ControllerRevision: [revision]
  CronJobSpec: [jobTemplate, schedule]
  CrossVersionObjectReference: [kind, name]
  DaemonSetSpec: [selector, template]
  DeploymentSpec: [selector, template]
  DownwardAPIVolumeFile: [path]
  Endpoint: [addresses]
  EndpointAddress: [ip]
  EndpointPort: [port]
  EndpointSlice: [addressType]
  EnvVar: [name]
  EphemeralContainer: [name]
  Event: [involvedObject]
  ExternalMetricSource: [metric, target]
  GRPCAction: [port]
  HPAScalingPolicy: [periodSeconds, type, value]
  HTTPGetAction: [port]
  HTTPHeader: [name, value]
  HTTPIngressPath: [backend, pathType]
  HTTPIngressRuleValue: [paths]
  HorizontalPodAutoscalerSpec: [maxReplicas, scaleTargetRef]
  HostAlias: [ip]
  HostPathVolumeSource: [path]
  IPBlock: [cidr]
  IngressServiceBackend: [name]
  JobSpec: [template]
  KeyToPath: [key, path]
  LabelSelectorRequirement: [key, operator]
  LimitRangeItem: [type]
  LimitRangeSpec: [limits]
  LocalVolumeSource: [path]
  MetricIdentifier: [name]
  MetricSpec: [type]
  MetricTarget: [type]
  NodeSelector: [nodeSelectorTerms]
  NodeSelectorRequirement: [key, operator]
  ObjectFieldSelector: [fieldPath]
  ObjectMetricSource: [describedObject, metric, target]
  OwnerReference: [apiVersion, kind, name, uid]
  PersistentVolumeClaimTemplate: [spec]
  PersistentVolumeClaimVolumeSource: [claimName]
  PodAffinityTerm: [topologyKey]
  PodFailurePolicy: [rules]
  PodFailurePolicyOnExitCodesRequirement: [operator, values]
  PodFailurePolicyRule: [action]
  PodOS: [name]
  PodReadinessGate: [conditionType]
  PodSchedulingGate: [name]
  PodSpec: [containers]
  PodsMetricSource: [metric, target]
  PolicyRule: [verbs]
  PreferredSchedulingTerm: [preference, weight]
  PriorityClass: [value]
  ReplicaSetSpec: [selector]
  ResourceFieldSelector: [resource]
  ResourceMetricSource: [name, target]
  RoleBinding: [roleRef]
  RoleRef: [kind, name]
  RuntimeClass: [handler]
  ScopedResourceSelectorRequirement: [operator, scopeName]
  SeccompProfile: [type]
  SecretKeySelector: [key]
  ServiceAccountTokenProjection: [path]
  ServicePort: [port]
  SleepAction: [seconds]
  StatefulSetSpec: [selector, template]
  StorageClass: [provisioner]
  Subject: [kind, name]
  SuccessPolicy: [rules]
  Sysctl: [name, value]
  TCPSocketAction: [port]
  Taint: [effect, key]
  TopologySelectorLabelRequirement: [key, values]
  TopologySpreadConstraint: [maxSkew, topologyKey, whenUnsatisfiable]
  TypedLocalObjectReference: [kind, name]
  TypedObjectReference: [kind, name]
  Volume: [name]
  VolumeDevice: [devicePath, name]
  VolumeMount: [mountPath, name]
  WeightedPodAffinityTerm: [podAffinityTerm, weight]
