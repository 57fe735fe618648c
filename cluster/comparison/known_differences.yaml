# The differences from Kubernetes 1.20 that are accepted, by their reason. `case`, `path` and the values of
# `kubernetes` and `h9s` are regular expressions; one that is left out matches everything.

# h9s follows a later version of Kubernetes.

Later versions of Kubernetes have these fields and defaults:
- {case: "v1 Namespace: .*", path: '.*\.(labels|f:metadata)', kubernetes: absent}
- {case: "v1 Service: .*", path: '.*[.:](internalTrafficPolicy|ipFamilies|ipFamilyPolicy|clusterIPs?)', kubernetes: absent}
- {case: ".* StatefulSet: .*", path: '.*[.:](persistentVolumeClaimRetentionPolicy|availableReplicas)', kubernetes: absent}
- {case: ".* DaemonSet: .*", path: '.*[.:]maxSurge', kubernetes: absent}
- {case: ".* Job: .*", path: '.*[.:](completionMode|podReplacementPolicy|suspend|batch.kubernetes.io/.*)', kubernetes: absent}
- {case: ".* Job: .*", path: body.spec.selector.matchLabels.controller-uid, h9s: absent}
- {case: "get: resources", path: .*singularName, kubernetes: '""'}
- {path: body.details.group, kubernetes: '"extensions"'}
Later versions of Kubernetes warn of unknown fields and of these old API versions:
- {case: '\S*beta.*', path: warnings.*, h9s: .* is deprecated.*}
- {case: "create: unknown field", path: warnings, kubernetes: '\[\]'}
In later versions of Kubernetes, references and selectors have one manager, and a create does not own the status:
- {path: '.*fieldsV1.*\.f:(fieldRef|selector|involvedObject|roleRef)\..*', h9s: absent}
- {path: '.*fieldsV1\.f:status', h9s: absent}

# h9s differs.

Managed fields differ in empty values and in the entries for parents of fields:
- {path: '.*fieldsV1\.f:(spec|template)\..*\.\.'}
- {path: '.*fieldsV1.*\.f:(resources|securityContext|hostPath.f:type|creationTimestamp|leaseTransitions)', kubernetes: '\{\}'}
- {case: ".* (Namespace|NetworkPolicy|PriorityClass): plain", path: '.*fieldsV1.*\.f:(spec|podSelector|value)', kubernetes: absent}
Managed fields are recorded in the stored API version:
- {case: '\S*beta.*', path: '.*managedFields.*\.apiVersion'}
- {case: (autoscaling|events.k8s.io)/v1 .*, path: '.*managedFields\..*'}
Exactly the kinds with a spec have a generation:
- {path: body.metadata.generation, kubernetes: absent, h9s: 1}
- {case: ".* (EndpointSlice|ControllerRevision|RuntimeClass|PriorityClass): .*", path: body.metadata.generation, h9s: absent}
Some empty values are not told from missing ones:
- {case: ".* Lease: released", path: body.(spec.holderIdentity|metadata.managedFields), h9s: absent}
- {path: body.spec.leaseTransitions, kubernetes: absent, h9s: 0}
- {path: body.status.currentMetrics, kubernetes: absent, h9s: '\[\]'}
- {path: body.details, kubernetes: '\{\}', h9s: absent}
Fields that only Kubernetes itself uses are missing:
- {case: ".* DaemonSet: .*", path: '.*\.(annotations|f:metadata)', kubernetes: .*deprecated.daemonset.template.generation.*}
- {path: 'body.spec.volumeClaimTemplates\[0\].(apiVersion|kind)', h9s: absent}
- {path: .*storageVersionHash, h9s: absent}
A Node gets its pod range at once, and volumes and claims get their finalizers from a controller:
- {path: "body.spec.podCIDRs?", kubernetes: absent}
- {case: v1 PersistentVolume.*, path: body.metadata.finalizers, h9s: absent}
Nodes that are not ready have no taint, and pods no default tolerations:
- {path: body.spec.(taints|tolerations), kubernetes: .*node.kubernetes.io/not-ready.*}
h9s warns of a binding to a role that does not exist:
- {case: rbac\..*, path: warnings, h9s: '.*roleRef. the .* does not exist yet.*'}
h9s warns of an Ingress whose class no controller has:
- {case: ".* Ingress: plain", path: warnings, h9s: '.*no controller has the class.*'}
PriorityClasses and RuntimeClasses have no effect, and h9s warns of that:
- {case: (scheduling|node)\..*, path: warnings, h9s: '.* is stored, but .*'}
- {case: "v1 Pod: .*", path: body.spec.(priority|preemptionPolicy), h9s: absent}
- {case: "v1 Pod: missing priority class", path: code, h9s: 201}
The cause of an invalid object may name a more exact field, or have the general type FieldValueInvalid:
- {path: body.details.causes\..*, kubernetes: '"FieldValue(Forbidden|NotFound|NotSupported)"', h9s: '"FieldValueInvalid"'}
- case: ".*: (bad label|bad finalizer|incomplete owner|key twice|too large|request above limit|both limits)"
  path: body.details.causes\..*
- {case: ".* Ingress: empty|pod: (change the spec|set the node)", path: body.details.causes.spec.*}
The details of some errors name the object differently, or name it where Kubernetes does not:
- {case: "patch: (failed test|missing path|wrong type)", path: body.details.(causes|kind|name), kubernetes: absent}
- {case: "deployment: negative scale|delete: (other uid|stale)", path: body.details.(group|kind)}
A client's mistake is a 400, where Kubernetes answers 500:
- {path: code, kubernetes: 500, h9s: 400}
Every 404 is a Status:
- {case: "get: unknown group", path: body|contentType}
