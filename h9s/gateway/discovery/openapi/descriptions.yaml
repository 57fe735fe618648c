# What `kubectl explain` says. Remarks on fields without effect come from api/manifests/unsupported_fields.py.
# Kubernetes' conformance tests look for the first words of apiVersion, metadata and creationTimestamp.

# A stored kind has its text in api/kinds/descriptions.py.
kinds:
  Binding: A request to put a pod on a node.
  Change: One line of the stream with the objects and changes of many resources. Read it with kubectl get --raw.
  Diff: How one object differs between two revisions. Select them by the fields from and to.
  Drain: A request to cordon a node and evict its pods. Repeat it until the node is drained.
  Eviction: A request to delete a pod if its disruption budget allows that.
  HistoryPoint: A revision and its time. The list has the oldest and the latest that can be read.
  Failover: A change of Raft's leader. Creating one kills the leader, on a cluster of `h9s up`.
  JSONSchemaProps: The schema of one value, in a subset of OpenAPI v3.
  Plan: What would happen if a machine were lost, drained, rebooted or cut off in a drill.
  LocalSubjectAccessReview: Asks whether a user may do one thing in this namespace.
  NodeMetrics: The CPU and memory that a machine uses now.
  BackupRemoval: Whether and how a backup can be removed.
  BackupTargetAction: A request to add, test or remove a backup target, together with its credentials.
  Diagnosis: Why an object or a stack is unhealthy, and what to do next.
  NodeUsage: The CPU and memory that a node's machine has used in the last hour.
  PodUsage: The CPU and memory that the containers of a pod have used in the last hour.
  PodMetrics: The CPU and memory that the containers of a pod use now.
  SavedLog: The end of the log of a removed container, which its node keeps for a week.
  Recipient: A mailbox, chat or webhook that gets the notifications, without its credentials.
  RecipientAction: A request to add, test or remove a recipient of notifications.
  Replica: An apiserver as a member of Raft, with what it says of itself now.
  Revision: One transaction in the history. Select by the fields from, to, kind, name, author, all and status.
  SyncAction: Tests, adds, controls or removes a sync from a Git repository.
  Scale: The number of replicas of a workload.
  SelfSubjectAccessReview: Asks whether the caller may do one thing.
  SelfSubjectReview: Asks who the caller is.
  SelfSubjectRulesReview: Asks what the caller may do in a namespace.
  SettingGroup: A section of the cluster's settings as they are in force, without credentials.
  Stack: The services, links and volumes that were deployed from a Compose file, their state, and their history.
  StackAction: A request to stop, start, restart, update, remove, roll back or redeploy a stack.
  SubjectAccessReview: Asks whether a user may do one thing.
  Submission: A request to check a text of manifests, and to write all of its objects or none.
  TokenRequest: Asks for a token of a ServiceAccount or a User.
  TokenReview: Asks whether a token is valid, and whose it is.
  Undo: A request to make objects as they were at an earlier revision.
  VolumeFiles: The entries of one folder of a claim's volume. With the parameter download, a file or a folder.

# For a field of this name in any type, unless `fields` says more.
common:
  accessModes: ReadWriteOnce, ReadOnlyMany, ReadWriteMany or ReadWriteOncePod.
  admissionReviewVersions: The versions of AdmissionReview that the webhook understands, the preferred one first.
  apiGroup: The API group of the kind; empty for the core group.
  apiVersion: APIVersion defines which group and version the fields follow, such as v1 or apps/v1.
  appArmorProfile: The AppArmor profile to run under.
  appProtocol: A hint at the application's protocol, such as http.
  automountServiceAccountToken: Whether pods get a token for the API.
  availableReplicas: How many pods have been ready for minReadySeconds.
  caBundle: The authorities that the server's certificate is checked against; PEM in base64.
  clientConfig: Where the webhook is.
  collisionCount: How often the hash of a template was taken already.
  conditions: The aspects of the observed state, one of each type.
  configMap: Files made from the keys of a ConfigMap.
  containerName: The container that is meant.
  defaultMode: The permissions of the files; 0644 by default.
  downwardAPI: Files made from the pod's own fields.
  effect: NoSchedule, PreferNoSchedule or NoExecute.
  exec: Runs a command in the container. Exit code 0 is a success.
  expression: A CEL expression.
  failurePolicy: What an error or a timeout leads to. Fail (the default) or Ignore.
  fieldRef: A field of the pod, such as metadata.name.
  hostPath: A file or directory of the node.
  httpGet: Sends an HTTP GET. A status from 200 to 399 is a success.
  imagePullSecrets: Secrets with credentials for image registries.
  immutable: If true, the data can never be changed.
  ip: An IP address.
  kind: The kind of the object, such as Pod.
  labelSelector: Selects the pods that count.
  lastTransitionTime: When the status last changed.
  loadBalancer: The addresses under which it is reached from outside.
  matchConditions: CEL expressions that must all be true for a request.
  matchConstraints: The requests that the policy is for.
  matchExpressions: Requirements that must all hold.
  matchPolicy: Equivalent (the default) also matches requests for other versions of a resource; Exact does not.
  matchResources: Narrows the requests of the policy.
  maxSurge: How many extra pods may exist during an update; a number or a percentage.
  maxUnavailable: How many pods may be unavailable at a time; a number or a percentage.
  message: The details, for people to read.
  metadata: Standard object's metadata, such as its name and labels.
  minReadySeconds: How long a pod must be ready before it counts as available.
  namespace: The namespace of the object.
  namespaceSelector: Selects namespaces by their labels. An empty selector selects all.
  csi: An SMB share, which pods on all nodes can use.
  nfs: A directory of an NFS server, which pods on all nodes can share.
  objectSelector: Selects objects by their labels, before or after the change. An empty selector selects all.
  observedGeneration: The metadata.generation that this status is about.
  optional: If true, the pod starts even if the object or key is missing.
  paramKind: The kind of the objects that expressions see as params.
  paramRef: The objects that the policy's expressions see as params.
  podSelector: Selects pods by their labels. An empty selector selects all.
  policyName: The policy that is bound.
  preemptionPolicy: PreemptLowerPriority or Never.
  preferredDuringSchedulingIgnoredDuringExecution: Weighted wishes that the scheduler follows where it can.
  protocol: TCP (the default), UDP or SCTP.
  readOnly: If true, containers cannot write to it.
  readyReplicas: How many pods are ready.
  reason: The cause in one CamelCase word.
  reinvocationPolicy: IfNeeded runs it once more if a later step has changed the object; Never does not.
  replicas: The number of pods.
  requiredDuringSchedulingIgnoredDuringExecution: Must hold when the pod is scheduled, not afterwards.
  resourceFieldRef: A request or limit of a container, such as limits.memory.
  resourceVersion: An opaque value that changes with each write. An update with an old one is refused.
  revisionHistoryLimit: How many old revisions are kept for rollbacks; 10 by default.
  roleRef: The role that is given. It cannot be changed.
  rollingUpdate: The pace of an update of type RollingUpdate.
  runAsGroup: The group id of the processes.
  runAsNonRoot: If true, a container that would run as root does not start.
  runAsUser: The user id of the processes; by default the image's.
  seLinuxOptions: The SELinux context to run under.
  seccompProfile: The filter for system calls.
  secret: Files made from the keys of a Secret.
  secretName: The name of a Secret in the same namespace.
  securityContext: The user, privileges and confinement of the processes.
  sideEffects: None, or NoneOnDryRun if the webhook changes other things except in a dry run.
  spec: What is wanted.
  status: What the cluster has observed.
  storageClassName: The name of the StorageClass.
  subjects: The users, groups and ServiceAccounts that get the role.
  tcpSocket: Opens a TCP connection. If it is accepted, that is a success.
  template: What new pods are made from.
  terminationGracePeriodSeconds: How long containers have to stop before they are killed; 30 by default.
  tolerations: The taints of nodes that the pod accepts.
  topologyKey: A label of nodes. Nodes with the same value form one domain, such as a zone.
  uid: Tells the object from all others, also from earlier ones of the same name.
  updateStrategy: How pods are replaced when the template changes.
  updatedReplicas: How many pods have the newest template.
  usage: The amounts in use, by resource.
  values: What the operator compares with.
  variables: Named expressions, which later ones use as variables.NAME.
  volumeMode: Filesystem or Block.
  webhooks: The webhooks, each with the requests that it gets.
  weight: How much this counts, from 1 to 100.
  window: The time over which CPU usage is averaged.

fields:
  ClaimRestoreSpec:
    claimName: The claim that gets the content. It is created if it does not exist.
    createOnly: If true, the restore fails if the claim exists.
    mode: FromSnapshot, FromClaim, FromBackup or Move. By default it follows from the other fields.
    move: If true, the claim keeps its content, and gets it on another node or in a volume of another class.
    nodeName: Where the claim's volume is to be. By default where it is, or on a node that has the snapshot.
    pool: For a move, the pool of the new volume, or default.
    snapshotName: The ClaimSnapshot with the content.
    sourceClaimName: The claim with the content, instead of a snapshot.
  ClaimRestoreStatus:
    phase: Empty at first, then steps such as Unpacking or Binding, and Succeeded or Failed.
  ClaimSnapshotSpec:
    claimName: The claim whose volume is saved.
    nodeName: A node that keeps the snapshot besides the volume's own.
  ClaimSnapshotStatus:
    frozenMilliseconds: How long the volume's pods were frozen.
    phase: Empty at first, then Taking, Copying, and Ready or Failed.
  APIServiceSpec:
    group: The API group that is served.
    groupPriorityMinimum: Groups with higher numbers come first in discovery.
    insecureSkipTLSVerify: If true, the server's certificate is not checked.
    service: The Service that gets the requests. Without one, h9s serves them itself.
    version: The version that is served.
    versionPriority: Versions with higher numbers are preferred in their group.
  Affinity:
    nodeAffinity: Which nodes the pod runs on.
    podAffinity: Which pods it runs near.
    podAntiAffinity: Which pods it stays away from.
  ClusterNetworkSpec:
    clusterDomain: What DNS names in the cluster end in.
    dnsAddress: The address of the cluster's DNS, within serviceCIDR.
    loadBalancerAddresses: The ranges for Services of type LoadBalancer.
    nodePortRange: The range for node ports, such as 30000-32767.
    nodePrefixLength: The prefix length of each node's part of podCIDR.
    podCIDR: The range for the addresses of pods.
    serviceCIDR: The range for the addresses of Services.
    transport: How pod traffic travels between machines, one of direct, vxlan and wireguard.
    trustedNetworks: The ranges outside the cluster that may reach pods and cluster IPs by a route.
    upstreamDNS: The servers for names outside the cluster; by default those of each node.
  ClusterRole:
    aggregationRule: Selects other ClusterRoles whose rules this one collects.
    rules: The permissions.
  Condition:
    status: True, False or Unknown.
    type: The aspect, such as Ready.
  ConfigMap:
    binaryData: Values that are not text, in base64.
    data: Text values by key.
  ConfigMapVolumeSource:
    items: The keys to use, and their paths; by default all.
    name: The name of the ConfigMap.
  Container: &container
    args: The arguments, in place of the image's CMD. $(NAME) stands for an environment variable.
    command: The program, in place of the image's ENTRYPOINT. No shell is involved.
    env: Environment variables.
    envFrom: ConfigMaps and Secrets whose keys all become environment variables.
    image: The image to run, such as nginx:1.27.
    imagePullPolicy: Always, IfNotPresent or Never. By default Always for the tag latest, else IfNotPresent.
    lifecycle: Hooks that run after the start and before the stop.
    livenessProbe: A check that restarts the container when it fails.
    name: A DNS label that is unique in the pod.
    ports: The ports that the container listens on.
    readinessProbe: A check that takes the pod out of its Services while it fails.
    resizePolicy: Whether a resize of its cpu or memory restarts it. By default it keeps running.
    resources: The CPU and memory that the container requests and is limited to.
    restartPolicy: Replaces the pod's policy. With Always, an init container is a sidecar.
    restartPolicyRules: Exit codes that lead to a restart whatever the policy says.
    startupProbe: A check that must pass once before the other probes begin.
    stdin: Keeps standard input open for attach.
    stdinOnce: Closes standard input when the first client detaches.
    terminationMessagePath: A file whose content goes into the status when the container ends.
    terminationMessagePolicy: File, or FallbackToLogsOnError to use the end of the log after a failure.
    tty: Gives the container a terminal.
    volumeMounts: Where the pod's volumes appear in the container.
    workingDir: The directory in which the program starts.
  ContainerPort:
    containerPort: The port at the pod's address.
    hostIP: The node's address for hostPort; by default all.
    hostPort: A port of the node that leads to this one.
    name: A name that Services and probes can use.
  ContainerStatus:
    allocatedResources: The requests that the node has granted.
    containerID: The runtime's id of the container.
    image: The image that it runs.
    imageID: The runtime's id of the image.
    lastState: How the run before ended.
    name: The name of the container.
    ready: Whether it runs and passes its readiness probe.
    resources: The requests and limits that are in force. They differ from the spec during a resize.
    restartCount: How often it was restarted.
    started: Whether it has passed its startup probe.
    state: Whether it waits, runs or has ended.
  CronJobSpec:
    concurrencyPolicy: What happens if the last Job still runs. Allow (the default), Forbid or Replace.
    failedJobsHistoryLimit: How many failed Jobs are kept; 1 by default.
    jobTemplate: What new Jobs are made from.
    schedule: When to run, in cron's notation, such as "0 3 * * *".
    startingDeadlineSeconds: How late a Job may still start.
    successfulJobsHistoryLimit: How many successful Jobs are kept; 3 by default.
    suspend: If true, no new Jobs start.
    timeZone: The time zone of the schedule, such as Europe/Paris.
  CustomResourceColumnDefinition:
    jsonPath: Where the value is, such as .spec.size.
    name: The heading.
    priority: Columns above 0 are shown only with -o wide.
    type: string, integer, number, boolean, or date for an age.
  CustomResourceConversion:
    strategy: None (the default) changes only apiVersion; Webhook asks a server.
  CustomResourceDefinitionNames:
    categories: Names for several resources at once, such as all.
    kind: The name in manifests, such as Widget.
    listKind: The kind of a list; by default the kind followed by List.
    plural: The name in URLs, in lower case.
    shortNames: Abbreviations for the command line.
    singular: By default the kind in lower case.
  CustomResourceDefinitionSpec:
    conversion: How objects get from one version into another.
    group: The API group, a domain name such as example.com.
    names: What the kind is called.
    preserveUnknownFields: Must be false. Use x-kubernetes-preserve-unknown-fields in the schema.
    scope: Namespaced or Cluster.
    versions: The versions of the kind, each with its own schema.
  CustomResourceDefinitionStatus:
    acceptedNames: The names under which the kind is served.
    storedVersions: All versions in which objects may be stored. These cannot be removed from the spec.
  CustomResourceDefinitionVersion:
    additionalPrinterColumns: What tables show beside the name.
    deprecated: If true, each request for this version gets a warning.
    deprecationWarning: Replaces the text of that warning.
    name: Such as v1 or v1beta1.
    schema: The fields of the objects, with their defaults and rules. Other fields are removed.
    selectableFields: The fields that field selectors may name.
    served: Whether the API offers this version.
    storage: True for the one version in which objects are written.
    subresources: Whether there are /status and /scale.
  DaemonSetSpec: &workload
    selector: Selects the pods that belong to it. It must match the template's labels and cannot be changed.
  DaemonSetUpdateStrategy: &update
    type: RollingUpdate (the default), or OnDelete to replace only pods that somebody deletes.
  DeploymentSpec:
    <<: *workload
    paused: If true, changes of the template are not rolled out.
    progressDeadlineSeconds: After this time without progress a rollout counts as failed; 600 by default.
    strategy: How pods are replaced when the template changes.
  DeploymentStrategy:
    type: RollingUpdate (the default), or Recreate to stop all old pods first.
  EmptyDirVolumeSource:
    medium: Empty for the node's disk, or Memory.
    sizeLimit: The most that it may hold.
  EndpointSlice:
    addressType: IPv4, IPv6 or FQDN.
    endpoints: The addresses, and whether each is ready.
    ports: The ports that all these endpoints have.
  Endpoints:
    subsets: Groups of addresses that have the same ports.
  EnvFromSource:
    configMapRef: The ConfigMap to read.
    prefix: Is put before each key.
    secretRef: The Secret to read.
  EnvVar:
    name: The name of the variable.
    value: The value. $(NAME) stands for an earlier variable.
    valueFrom: Where the value comes from instead.
  EnvVarSource:
    configMapKeyRef: A key of a ConfigMap.
    secretKeyRef: A key of a Secret.
  EphemeralContainer:
    <<: *container
    targetContainerName: The container whose processes it sees.
  Event:
    count: How often it happened.
    eventTime: When it first happened, in microseconds.
    firstTimestamp: When it first happened.
    involvedObject: The object that it happened to.
    lastTimestamp: When it last happened.
    note: The details, for people to read.
    regarding: The object that it happened to.
    source: Who reported it.
    type: Normal or Warning.
  ExecAction:
    command: The program and its arguments. No shell is involved.
  HTTPGetAction:
    host: The host to connect to; by default the pod's address.
    httpHeaders: Further headers of the request.
    path: The path of the request.
    port: The number or name of a port of the container.
    protocol: The version of HTTP.
    scheme: HTTP (the default) or HTTPS.
  HTTPIngressPath:
    backend: Where matching requests go.
    path: The path to match. It starts with a slash.
    pathType: Exact, Prefix or ImplementationSpecific.
  HorizontalPodAutoscalerSpec:
    behavior: How fast it scales up and down.
    maxReplicas: The most replicas.
    metrics: The targets. The one that needs the most replicas decides.
    minReplicas: The fewest replicas; 1 by default.
    scaleTargetRef: The workload to scale.
    targetCPUUtilizationPercentage: The CPU usage to aim at, in percent of the pods' requests.
  IngressBackend:
    service: The name and port of a Service in the same namespace.
  IngressRule:
    host: The host name to match, perhaps starting with "*."; by default any.
    http: The paths of this host.
  IngressSpec:
    defaultBackend: Where requests go that match no rule.
    ingressClassName: The IngressClass whose controller serves it.
    rules: The hosts and paths, and where they lead.
    tls: The hosts that are served over TLS, and the Secrets with their certificates.
  JobSpec:
    activeDeadlineSeconds: The Job fails if it runs longer than this.
    backoffLimit: How many failures are retried; 6 by default.
    backoffLimitPerIndex: How many failures are retried for each index.
    completionMode: NonIndexed (the default), or Indexed to give each pod a number.
    completions: How many pods must succeed.
    managedBy: Names another controller that runs the Job.
    manualSelector: If true, the selector is the user's and is not generated.
    maxFailedIndexes: The Job fails if more indexes than this fail.
    parallelism: How many pods run at a time; 1 by default.
    podFailurePolicy: Which failures are ignored, counted, or end the Job.
    podReplacementPolicy: When a pod is replaced. TerminatingOrFailed or Failed.
    selector: Selects the pods that belong to it. Usually generated.
    successPolicy: When an indexed Job has succeeded before all its indexes have.
    suspend: If true, its pods are stopped and no new ones start.
    ttlSecondsAfterFinished: The Job is deleted this long after it has finished.
  LabelSelector:
    matchLabels: Labels that must all be there with these values.
  LabelSelectorRequirement:
    key: The key of a label.
    operator: In, NotIn, Exists or DoesNotExist.
  LeaseSpec:
    acquireTime: When the holder got it.
    holderIdentity: Who holds it.
    leaseDurationSeconds: How long after renewTime others may take it.
    leaseTransitions: How often the holder has changed.
    renewTime: When the holder last renewed it.
  Lifecycle:
    postStart: Runs when the container has started. If it fails, the container is stopped.
    preStop: Runs before the container gets its stop signal, within the grace period.
    stopSignal: The signal that asks the container to stop.
  LimitRangeItem:
    default: The limits of containers that have none.
    defaultRequest: The requests of containers that have none.
    max: The largest amounts allowed.
    maxLimitRequestRatio: How many times its request a limit may be.
    min: The smallest amounts allowed.
    type: Container, Pod or PersistentVolumeClaim.
  MatchResources:
    excludeResourceRules: Requests that never match.
    resourceRules: A request must match one of these.
  MutatingAdmissionPolicySpec:
    mutations: The changes, in order. Each is an apply configuration or a JSON patch.
  MutatingWebhook: &webhook
    name: A domain name with at least three parts, unique in the configuration.
    rules: A request must match one of these.
    timeoutSeconds: How long the webhook may take, from 1 to 30; 10 by default.
  NetworkPolicySpec:
    egress: The connections that the pods may open.
    ingress: The connections that the pods may accept.
    policyTypes: The directions that are restricted. Ingress, Egress or both.
  NodeSpec:
    podCIDR: The range for the addresses of this node's pods.
    podCIDRs: The same as podCIDR, as a list.
    taints: Keep away pods that do not tolerate them.
    unschedulable: If true, the scheduler puts no new pods here.
  NodeStatus:
    addresses: The addresses and the host name of the machine.
    allocatable: The resources that pods can request.
    capacity: All resources of the machine.
    nodeInfo: The operating system and the versions of its programs.
  ObjectMeta:
    annotations: Free-form values by key, for tools. Selectors do not see them.
    creationTimestamp: CreationTimestamp is a timestamp that the server sets when it creates the object.
    deletionGracePeriodSeconds: How long the object has to end. Set by the server.
    deletionTimestamp: Set by the server once the object is being deleted.
    finalizers: A deleted object stays until this list is empty.
    generateName: If there is no name, the server makes one from this prefix.
    generation: Counts the changes of the spec. Set by the server.
    labels: Short values by key, which selectors match.
    managedFields: Which manager set which fields. Server-side apply reads it.
    name: Unique among the objects of this kind in the namespace. It cannot be changed.
    ownerReferences: The object is deleted when all these owners are gone.
  PersistentVolumeClaimSpec:
    resources: The size that is needed, as requests.storage.
    selector: Only volumes with these labels are bound.
    volumeName: The volume that is bound to it.
  CSIVolumeSource:
    driver: Must be smb.csi.k8s.io, which is built in.
    volumeAttributes: The source (//SERVER/SHARE), its mountOptions, and the secretName of its username and password.
  NFSVolumeSource:
    path: The exported directory on the server.
    server: The server's host name or IP address. The node resolves the name, so a Service's name does not work.
  PersistentVolumeSpec:
    capacity: The size, under the key storage.
    claimRef: The claim that it is bound to or reserved for.
    local: A directory on the node that nodeAffinity selects.
    mountOptions: The options of an NFS mount, such as nfsvers=4.1, or of a replicated volume.
    nodeAffinity: The nodes that can reach it.
    persistentVolumeReclaimPolicy: What happens when its claim is deleted. Retain or Delete.
  PodDisruptionBudgetSpec:
    minAvailable: How many pods must stay available; a number or a percentage.
    selector: Selects the pods that it protects.
    unhealthyPodEvictionPolicy: When pods that are not ready may be evicted. IfHealthyBudget or AlwaysAllow.
  PodSecurityContext:
    fsGroup: A group that owns the volumes and that all processes are in.
    fsGroupChangePolicy: When the files of a volume are given to fsGroup. Always or OnRootMismatch.
    supplementalGroups: Further groups of the processes.
    sysctls: Kernel parameters for the pod's namespaces.
  PodSpec:
    activeDeadlineSeconds: The pod fails if it runs longer than this.
    affinity: Rules on where the pod runs, by the labels of nodes and of other pods.
    containers: The containers that run side by side. There is at least one.
    dnsConfig: Further name servers, search domains and options for resolv.conf.
    dnsPolicy: ClusterFirst (the default), ClusterFirstWithHostNet, Default (as the node) or None.
    enableServiceLinks: Whether containers get environment variables for the Services of the namespace.
    ephemeralContainers: Containers that were added to the running pod for debugging.
    hostAliases: Further lines for /etc/hosts.
    hostIPC: Shares the node's IPC namespace.
    hostNetwork: Shares the node's network, with its addresses and ports.
    hostPID: Lets containers see the node's processes.
    hostname: The host name in the pod; by default the pod's name.
    initContainers: Containers that run one after the other before the others start.
    nodeName: The node of the pod. Usually the scheduler sets it.
    nodeSelector: Labels that the node must have.
    os: The operating system that the containers need.
    priority: The value of its PriorityClass when the pod was created.
    priorityClassName: A PriorityClass. Pods of a higher one are scheduled first, and may preempt others.
    resources: Requests and limits of the pod as a whole, which its containers share.
    readinessGates: Further conditions that must be true for the pod to be ready.
    restartPolicy: When ended containers start again. Always (the default), OnFailure or Never.
    schedulerName: The scheduler that places the pod.
    schedulingGates: The pod is not scheduled until this list is empty.
    serviceAccount: The older name of serviceAccountName.
    serviceAccountName: The ServiceAccount of the pod.
    setHostnameAsFQDN: Makes the full DNS name the host name.
    shareProcessNamespace: Lets the containers see each other's processes.
    subdomain: The headless Service under whose DNS name the pod's host name is found.
    topologySpreadConstraints: How evenly pods are spread over nodes or zones.
    volumes: The volumes that containers can mount.
  PodStatus:
    containerStatuses: The state of each container.
    hostIP: The address of the node.
    initContainerStatuses: The state of each init container.
    phase: Pending, Running, Succeeded, Failed or Unknown.
    podIP: The address of the pod.
    qosClass: Guaranteed, Burstable or BestEffort, by its requests and limits.
    startTime: When the node accepted the pod.
  PolicyRule:
    apiGroups: The groups of the resources; "" is the core group.
    nonResourceURLs: Paths that are no resources, such as /healthz.
    resourceNames: Only objects with these names; by default all.
    resources: Resources such as pods or pods/log; "*" for all.
    verbs: Verbs such as get, list or create; "*" for all.
  Probe:
    failureThreshold: How many failures in a row make the probe fail; 3 by default.
    grpc: Calls gRPC's health service.
    initialDelaySeconds: How long after the start the first check runs.
    periodSeconds: The time between checks; 10 by default.
    successThreshold: How many successes in a row make the probe pass again; 1 by default.
    terminationGracePeriodSeconds: Replaces the pod's grace period when this probe stops the container.
    timeoutSeconds: How long a check may take; 1 by default.
  ReplicaSetSpec: *workload
  ReplicatedVolumeSpec:
    autoGrow: Whether the volume grows when it fills up.
    claimName: The claim of the volume.
    claimNamespace: The namespace of that claim.
    group: The same for all volumes that pods use together.
    nodeName: Where the volume is to be created, or moved with its pods. Cleared when it is there.
    pool: The pool in which each node keeps its copy. Empty for the default pool.
    port: The TCP port of both copies, and the minor number of their DRBD device.
    released: The data is not wanted any more, so the copies are removed.
    resyncBytesPerSecond: The limit for all resyncs and comparisons of one node together.
    sizeBytes: The size that the copies are to have.
  ReplicatedVolumeStatus:
    comparison: The last comparison of the two copies, block by block.
    copies: At most two, on different nodes.
    epoch: Rises with each decision about the copies, and each time that the primary loses its peer.
    forced: A person has chosen the primary's copy, which has not been promoted yet.
    formatted: The volume has a file system, and so may have data.
    link: Open if the copies may connect, Closing if the primary is to disconnect, Closed if it is alone.
    phase: Creating, Replicated, Degraded (it works, on one current copy), Unavailable or Deleting.
    primary: The only node that may write.
    remembered: While the record is restored, what the disk of each node says.
    restored: The record is from a backup of the cluster, and counts for nothing until the copies have reported.
    retired: Stale copies that were replaced, and are not removed yet.
    sizeBytes: The size of the file system.
    successor: The node that is to become the primary.
  VolumeCopy:
    attachment: The attachment in which the copy is known to have every confirmed write.
    failure: Why the copy is never used again.
    report: What its node last said. It is out of date while the node is not ready.
    staleSince: Since when it misses writes.
    state: New (it never had the data), Current or Stale.
  CopyReport:
    connection: In DRBD's words, such as Connected or SyncTarget.
    disk: In DRBD's words, such as UpToDate or Inconsistent.
    percentDone: How far a resync or a comparison is.
    secondsLeft: How long it will probably still take.
  VolumeComparison:
    differingBytes: The size of the blocks that differ.
    requested: A person asks for the next comparison now.
  ResourceQuotaSpec:
    hard: The limits by name, such as pods or requests.cpu.
    scopeSelector: Like scopes, with operators.
    scopes: Only pods in all these scopes count, such as BestEffort.
  ResourceRequirements:
    limits: The most it may use. Above that, CPU is throttled and memory ends the container.
    requests: What the scheduler reserves on the node, such as 100m of cpu and 64Mi of memory.
  Role:
    rules: The permissions.
  RuleWithOperations:
    apiGroups: API groups, or * for all.
    apiVersions: Versions, or * for all.
    operations: CREATE, UPDATE, DELETE, CONNECT, or * for all.
    resources: Such as pods, pods/status, * for all resources, or */* with all subresources.
    scope: Cluster, Namespaced, or * (the default) for both.
  Secret:
    data: Values by key, in base64.
    stringData: Values as plain text. They are merged into data and never returned.
    type: Opaque (the default), or a type with fixed keys such as kubernetes.io/tls.
  SecurityContext:
    allowPrivilegeEscalation: If false, setuid programs gain no privileges.
    capabilities: Linux capabilities to add and to drop.
    privileged: Gives the container all capabilities and the node's devices.
    procMount: Default, or Unmasked to hide nothing in /proc.
    readOnlyRootFilesystem: If true, only volumes can be written to.
  ServicePort:
    name: Tells the ports apart. Required if there are several.
    nodePort: The port on every node; chosen by the cluster if it is left out.
    port: The port at the Service's address.
    targetPort: The number or name of the pods' port; by default the same as port.
  ServiceSpec:
    allocateLoadBalancerNodePorts: Whether a LoadBalancer also gets node ports.
    clusterIP: The address in the cluster; chosen if it is left out. With None, DNS names the pods instead.
    clusterIPs: The same as clusterIP, as a list.
    externalIPs: Further addresses at which nodes accept connections for it.
    externalName: The DNS name that a Service of type ExternalName stands for.
    externalTrafficPolicy: Cluster, or Local to use only pods of the node that a connection arrives at.
    healthCheckNodePort: A port on which each node says whether it has pods of the Service.
    internalTrafficPolicy: Cluster, or Local to use only pods on the client's node.
    loadBalancerClass: Names another controller that provides the load balancer.
    loadBalancerIP: The address that the load balancer should get.
    loadBalancerSourceRanges: The clients that may use the load balancer.
    ports: The ports, and where they lead.
    publishNotReadyAddresses: If true, pods count even when they are not ready.
    selector: The labels of the pods that it leads to.
    sessionAffinity: None, or ClientIP to keep a client with one pod.
    sessionAffinityConfig: How long a client stays with its pod.
    type: ClusterIP (the default), NodePort, LoadBalancer or ExternalName.
  StackUpdateSpec:
    refusal: Why the last update was not carried out.
    rehearsal: A request for an isolated namespace with copies of claims. It ends unless it is renewed every minute.
  StackUpdateStatus:
    rehearsal: Whether that namespace is ready. The program that updates the stack makes the verdict.
  StatefulSetSpec:
    <<: *workload
    ordinals: The number of the first pod; 0 by default.
    persistentVolumeClaimRetentionPolicy: Whether claims are kept when the set shrinks or is deleted.
    podManagementPolicy: OrderedReady (the default) for one pod at a time, or Parallel.
    serviceName: The headless Service that gives the pods their DNS names.
    volumeClaimTemplates: Each pod gets its own claim from each of these.
  StatefulSetUpdateStrategy: *update
  StorageClass:
    allowedTopologies: The nodes on which volumes may be made.
    provisioner: The controller that makes the volumes.
    reclaimPolicy: What happens to a volume when its claim is deleted. Delete (the default) or Retain.
    volumeBindingMode: Immediate, or WaitForFirstConsumer to wait until a pod needs the volume.
  Toleration:
    key: The key of the taint; empty for all.
    operator: Equal (the default), or Exists for any value.
    tolerationSeconds: How long the pod stays on a node with a NoExecute taint; by default for ever.
    value: The value of the taint.
  TopologySpreadConstraint:
    maxSkew: By how many pods two domains may differ.
    whenUnsatisfiable: DoNotSchedule or ScheduleAnyway.
  UserSpec:
    groups: The groups that the user is in. A change acts at once, without a new certificate.
  ValidatingAdmissionPolicyBindingSpec:
    validationActions: What a failed validation leads to. Deny, Warn or Audit.
  ValidatingAdmissionPolicySpec:
    auditAnnotations: Values for the audit log.
    validations: Expressions that must all be true.
  ValidatingWebhook: *webhook
  Volume:
    emptyDir: A directory that starts empty and is deleted with the pod.
    ephemeral: A claim that is made for the pod and deleted with it.
    name: A DNS label that is unique in the pod.
    persistentVolumeClaim: The volume of a claim in the same namespace.
    projected: Files from several sources in one directory.
  VolumeMount:
    mountPath: The path in the container.
    mountPropagation: Who sees later mounts below it. None, HostToContainer or Bidirectional.
    name: The name of a volume of the pod.
    subPath: Mounts only this path of the volume.
    subPathExpr: Like subPath, where $(NAME) stands for an environment variable.
  WebhookClientConfig:
    service: The Service of the webhook, unless there is a url.
    url: An https URL, unless there is a service.
