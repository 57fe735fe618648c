# The differences from Kubernetes 1.34 that are accepted, by their reason. `case`, `path` and the values of
# `kubernetes` and `h9s` are regular expressions; one that is left out matches everything. At the path `code`, a value
# is the code and then the message or the warnings. $IGNORED stands for the reasons of the fields without effect.

Fields that Kubernetes 1.34 drops by default act, and are checked:
- {path: '.*(\.stopSignal|containers\[0\]\.restartPolicy(Rules)?|\.tolerance)', kubernetes: absent}
- {path: '.*\.lifecycle', kubernetes: absent, h9s: '\{"stopSignal": "\w+"\}'}
- {case: ".* StatefulSet: .*", path: '.*\.maxUnavailable', kubernetes: absent}
- {case: '.*\.stopSignal = "Other"', path: code, h9s: 422 .*}
- {case: '.*(\.(tolerance|restartPolicyRules.*)|containers\[0\].restartPolicy|StatefulSet.*maxUnavailable) .*', path: code, h9s: 422 .*}
- {case: 'patch v1 Pod: spec.containers\[0\] = sample 4', path: code, h9s: 422 .*}
A field that h9s cannot act on is refused, or gets a warning and is checked less:
- {path: code, h9s: "400 .*h9s does not support it: .*"}
- {path: warnings, h9s: '.*: $IGNORED"|.*directories are mounted as they are"'}
- {path: code, h9s: '20[01] .*: $IGNORED".*'}
- {case: '.*\.(dataSource|dataSourceRef|deprecatedTopology|volumeAttributesClassName)\b.*', path: code, h9s: '20[01].*|422 .*(cannot be changed|h9s cannot fill|h9s has no such).*'}
- {path: 'body.*\.(dataSource|dataSourceRef|deprecatedTopology)'}
h9s warns of the pull policy Always in a pod with a claim:
- {path: warnings, h9s: '.*imagePullPolicy: with Always.*'}
RuntimeClasses have no effect, and h9s warns of that:
- {case: node\..*, path: warnings}
- {case: node\..*, path: code, h9s: '201 .* is stored, but .*'}
A pod whose PriorityClass is missing, or that gives another priority than its class, gets a warning instead of a refusal; and any pod may say that it never preempts:
- {case: '.*(priority|preemptionPolicy).*', path: warnings, h9s: '.*PriorityClass.*'}
- {case: '.*v1 Pod: .*(priority|preemptionPolicy).*', path: code, kubernetes: '403.*', h9s: '201.*'}
h9s also warns of roles and bindings that grant nothing, of Ingresses that nobody serves, and of a scale that changes nothing:
- {case: rbac\..*, path: warnings, kubernetes: absent}
- {case: ".* Ingress: .*", path: warnings, h9s: '.*no controller has the class.*'}
- {path: warnings, h9s: '.*so scaling changes nothing"'}
h9s does not warn of Endpoints, of EndpointSlices with names, or of the annotation for an Ingress' class:
- {case: "v1 Endpoints: .*", path: warnings, h9s: absent}
- {path: warnings, kubernetes: '.*(FQDN endpoints are|ingress.class\\" is) deprecated.*'}
An empty value counts as a missing one, and some missing lists and numbers are shown as empty:
- {case: '.*([^]]|searches\[0\]|podCIDRs\[0\]) = (""|\[\]|\{\})|.*((FQDN|ProcessNamespace|optionalOldSelf) = false|spec.(affinity|resources) = sample 0|allowedTopologies\[0\]( twice| = sample 0))', path: code, h9s: '20[01]'}
- {case: '.* = ""', path: body.reclaimPolicy}
- {path: body\..*, kubernetes: '""', h9s: absent}
- {path: 'body(.details|.*\.(manualSelector|divisor|ordinals.start|ports\[0\].port))', kubernetes: '0|"0"|false|\{\}', h9s: absent}
- {path: body\..*, kubernetes: absent, h9s: '""|\[\]'}
- {path: 'body.*\.(currentReplicas|leaseTransitions|count|openAPIV3Schema\..*)', kubernetes: absent, h9s: '0|false|\{\}'}
- {case: ".* Lease: released", path: body.metadata.managedFields, h9s: absent}
Managed fields differ in the entries for parents of fields and for some defaults, and are recorded in the stored API version:
- {path: '.*fieldsV1\.f:(spec|template)\..*\.\.'}
- {path: '.*fieldsV1.*\.f:(resources|securityContext|hostPath.f:type|manualSelector|leaseTransitions)', kubernetes: '\{\}', h9s: absent}
- {path: '.*fieldsV1.*\.f:(ipFamilies|ipFamilyPolicy|clusterIPs|podSelector|value)', kubernetes: absent, h9s: '\{\}'}
- {case: (autoscaling|events.k8s.io)/v1 .*, path: '.*managedFields\..*'}
- {case: "v1 Namespace: plain", path: '.*fieldsV1.f:spec', kubernetes: absent}
- {case: "apply: shares", path: '.*managedFields.*\.time', kubernetes: absent}
Exactly the kinds with a spec have a generation, and Secrets whose data has changed:
- {case: ".*Secret.*", path: body.metadata.generation, kubernetes: absent}
- {path: body.metadata.generation, kubernetes: absent, h9s: 1}
- {case: '.* (EndpointSlice|ControllerRevision|PodTemplate|\w+Class|\w+Configuration): .*', path: body.metadata.generation, h9s: absent}
Fields that only Kubernetes itself uses are missing:
- {case: ".* DaemonSet: .*", path: '.*\.(annotations|f:metadata)', kubernetes: .*deprecated.daemonset.template.generation.*}
- {path: body.metadata.annotations.deprecated.daemonset.template.generation, h9s: absent}
- {path: .*(storageVersionHash|lastPhaseTransitionTime), h9s: absent}
A Node gets its pod range, and a definition and a policy their status, at once; volumes and claims get their finalizers later:
- {path: "body.spec.podCIDRs?", kubernetes: absent}
- {case: ".* (CustomResourceDefinition|ValidatingAdmissionPolicy): .*", path: body.status\..*}
- {case: "(create )?v1 PersistentVolume.*", path: body.metadata.finalizers, h9s: absent}
Nodes that are not ready have no taint, and pods no default tolerations:
- {case: 'v1 (Pod|Node): \w+', path: body.spec.(taints|tolerations), kubernetes: .*node.kubernetes.io/not-ready.*}
- {case: "patch v1 Pod: spec.tolerations.*", path: code, kubernetes: 422 .*existing toleration.*}
The volume with a pod's token always has the same name, and does not wait for the cluster's certificate:
- {path: body.spec.*\.name, h9s: '"kube-api-access-token"'}
- {case: ".*automountServiceAccountToken.*|.* v1 Pod: plain", path: .*configMap.optional}
Amounts below a thousandth are not rounded up, and an image with an invalid name is pulled Always:
- {path: body\..*, kubernetes: '"1m"', h9s: '"100u"'}
- {case: '.*\.image = .*', path: .*imagePullPolicy}
h9s refuses at once what could never work, such as a reference that is no name, a negative amount or a duplicate:
- {path: code, h9s: "422 .*(imagePullSecrets.0..name|claimName|volumeName|roleRef.name|scaleTargetRef.\\w+|resourceNames.0.|paramRef.name(space)?|service.name(space)?): '.*' is not a valid name.*"}
- {path: code, h9s: '422 .*(\[cpu\]|succeededCount): must be greater than or equal to.*'}
- {path: code, h9s: '422 .*(items\[1\].path|volumeClaimTemplates\[1\].metadata.name|variables\[1\].name): duplicate value.*'}
- {path: code, h9s: '422 .*(\.values\[0\]: .* is not a whole number|hostIP: |nfs.server: |emptyDir.medium: |image: must not have).*'}
- {path: code, h9s: '422 .*csi\.(driver: must be smb|volumeAttributes\[).*'}
- {path: code, h9s: '422 .*(localhostProfile: required|selector: required with manualSelector).*'}
- {case: '.* EndpointSlice: ports\[0\].port = .*', path: code, h9s: 422 .*}
- {case: '.*openAPIV3Schema\.(min|max)\w+ = -1', path: code, h9s: 422 .*}
h9s also refuses a StatefulSet's negative revisionHistoryLimit, a LimitRange without a name or of an unknown type, and unsupported keywords of a schema that are empty:
- {case: '.* StatefulSet: spec.revisionHistoryLimit = -1|v1 LimitRange: (metadata .*|.*\.type = "example.com/a")', path: code, h9s: 422 .*}
- {case: '.*openAPIV3Schema\.((definitions|patternProperties) = \{\}|id = "")', path: code, h9s: 422 .*}
A Node's pod range lies in the cluster's; quotas limit only known resources, and keep their scopes, which are for pods:
- {case: "v1 Node: spec.podCIDR.*", path: code, h9s: 422 .*}
- {path: code, h9s: '422 .*(is not a resource that a quota can limit|they only apply to pods|scopeSelector: cannot be changed).*'}
Only CPU, memory and ephemeral storage can be overcommitted, or read by a resourceFieldRef:
- {path: code, h9s: "422 .*(kubernetes.io/a cannot be overcommitted|unsupported value: 'limits.hugepages-2Mi').*"}
h9s accepts what it can do, such as finalizers without a domain, any HTTP header, and endpoints on loopback:
- {path: code, kubernetes: '422 .*(neither a standard finalizer name|a valid HTTP header|in the loopback range).*', h9s: 201.*}
- {path: code, kubernetes: '422 .*`hostUsers` must be false to use `Unmasked`.*', h9s: 201}
- {case: '.*metadata.ownerReferences\[0\] twice', path: warnings|body.metadata.ownerReferences}
- {case: 'patch .*(PersistentVolumeClaim: spec.resources.requests = .*cpu.*|updateStrategy.type = "OnDelete")', path: code, h9s: 200}
h9s does not check the apiVersion of an autoscaler's target, a schema's `$schema`, the type of an audit annotation's value, or that names of backends and of a paramKind begin with a letter:
- {path: code, kubernetes: '422 .*apiVersion must specify API group.*', h9s: 201}
- {case: '.*(service.name|port.name|paramKind.\w+|valueExpression) = "1"|.*openAPIV3Schema.\$schema = .*', path: code, h9s: 201}
An Event may be about an object without a namespace, and has the rules of v1 also in events.k8s.io:
- {path: code, kubernetes: '422 .*involvedObject.namespace: Invalid value: "".*'}
- {case: 'events.k8s.io/v1 Event: (deprecated|series|eventTime missing|type missing).*', path: code, h9s: 201}
A signing request that h9s will not sign as it is gets a refusal or a warning at once; it names h9s' own users:
- {case: '.* CertificateSigningRequest: spec.usages.*', path: code, h9s: 403 .*the usages must be.*}
- {case: '.* CertificateSigningRequest: spec.(expirationSeconds|signerName) .*', path: warnings, kubernetes: absent}
- {case: '.* CertificateSigningRequest: .*', path: body.spec.(groups|uid)}
A Job, a Pod and a PodDisruptionBudget can be replaced by the manifest that created them:
- {case: 'replace .* (Job|Pod|PodDisruptionBudget): plain', path: code, kubernetes: 422 .*, h9s: 200}
- {case: 'replaced .* (Job|Pod|PodDisruptionBudget): plain', path: body.(metadata.labels|spec.parallelism|spec.maxUnavailable)}
A warning about a StatefulSet's claim has the whole path:
- {case: ".* StatefulSet: .*", path: warnings, kubernetes: '.*volumeClaimTemplates\[0\].resources.*'}
- {case: ".* StatefulSet: .*", path: warnings, h9s: '.*volumeClaimTemplates\[0\].spec.resources.* bytes.*'}
The cause of an invalid object may name a more exact field, or have the general type FieldValueInvalid:
- {path: body.details.causes\..*, kubernetes: '"FieldValue(Forbidden|NotFound|NotSupported)"', h9s: '"FieldValueInvalid"'}
- case: ".*: (bad label|bad finalizer|incomplete owner|key twice|too large|request above limit|both limits)"
  path: body.details.causes\..*
- {case: ".* Ingress: empty|pod: (change the spec|set the node)|gated pod: .*", path: body.details.causes.spec.*}
The details of some errors name the object differently, or name it where Kubernetes does not:
- {case: "patch: (failed test|missing path|wrong type)", path: body.details.(causes|kind|name), kubernetes: absent}
- {case: "deployment: negative scale|delete: (other uid|stale)", path: body.details.(group|kind)}
A client's mistake is a 400, where Kubernetes answers 500:
- {path: code, kubernetes: 500 .*, h9s: 400 .*}
Every 404 is a Status:
- {case: "get: unknown group", path: body|contentType}
