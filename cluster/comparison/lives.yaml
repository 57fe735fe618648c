# Objects that are followed through their life: each is created, changed by the merge patch `change`, and replaced by
# its first manifest. After each step, it is read when the controllers have acted: when it has the paths in `until`,
# and a `status.observedGeneration` among them has caught up. No node has the label that the pods ask for.

apps/v1 Deployment:
  plain: &deployment
    spec:
      selector: {matchLabels: {app: a}}
      template:
        metadata: {labels: {app: a}}
        spec: &pod
          nodeSelector: {example.com/nowhere: "true"}
          containers: [{name: c, image: comparison.invalid/a:1, envFrom: [{configMapRef: {name: plain}}]}]
    change: {spec: {template: {metadata: {annotations: {example.com/note: b}}}}}
    until: [status.observedGeneration]
  following:
    <<: *deployment
    metadata: &following {annotations: {h9s.io/rollout-on-change: "true"}}
    spec: {selector: {matchLabels: {app: b}}, template: {metadata: {labels: {app: b}}, spec: *pod}}
apps/v1 StatefulSet:
  plain:
    <<: *deployment
    metadata: *following
    spec:
      selector: {matchLabels: {app: c}}
      template: {metadata: {labels: {app: c}}, spec: *pod}
      volumeClaimTemplates:
      - {metadata: {name: short}, spec: &claim {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
      - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: exported}, spec: *claim}
apps/v1 DaemonSet:
  plain:
    <<: *deployment
    metadata: *following
    spec: {selector: {matchLabels: {app: d}}, template: {metadata: {labels: {app: d}}, spec: *pod}}
apps/v1 ReplicaSet:
  plain:
    <<: *deployment
    spec: {selector: {matchLabels: {app: e}}, template: {metadata: {labels: {app: e}}, spec: *pod}}
v1 ReplicationController:
  plain:
    <<: *deployment
    spec: {template: {metadata: {labels: {app: f}}, spec: *pod}}
batch/v1 Job:
  plain:
    spec: &job {template: {spec: {<<: *pod, restartPolicy: Never}}}
    change: {spec: {parallelism: 2}}
    until: [status.startTime]
batch/v1 CronJob:
  plain:
    spec: {schedule: 1 3 * * *, suspend: true, jobTemplate: {spec: *job}}
    change: {spec: {schedule: 2 3 * * *, timeZone: Asia/Tokyo}}
v1 Pod:
  plain: {spec: *pod, change: &labels {metadata: {labels: {changed: "true"}}}}
v1 Service:
  plain: {spec: &service {selector: {app: a}, ports: [{port: 8080}]}, change: {spec: {type: NodePort}}}
  headless: {spec: {<<: *service, clusterIP: None}, change: {spec: {publishNotReadyAddresses: true}}}
  balancer: {spec: &balancer {<<: *service, type: LoadBalancer}, change: {spec: {ports: [{port: 8081}]}}}
  former-balancer: {spec: *balancer, change: {spec: {type: ClusterIP}}}
  own-address: {spec: {<<: *balancer, loadBalancerIP: 198.51.100.1}, change: {spec: {loadBalancerIP: null}}}
  other-balancer:
    spec: {<<: *balancer, loadBalancerClass: example.com/a, loadBalancerIP: 203.0.113.1}
    change: {spec: {loadBalancerIP: null}}
v1 PersistentVolumeClaim:
  plain: {spec: *claim, change: *labels, until: [metadata.finalizers]}
v1 ConfigMap:
  plain: {data: {a: b}, change: *labels}
v1 ServiceAccount:
  plain: {change: {imagePullSecrets: [{name: plain}]}}
v1 Secret:
  plain: {stringData: {a: b}, change: {stringData: {c: d}}}
v1 ResourceQuota:
  plain: {spec: {hard: {pods: "100"}}, change: {spec: {hard: {secrets: "100"}}}, until: [status.used]}
policy/v1 PodDisruptionBudget:
  plain:
    spec: {selector: {matchLabels: {app: a}}, maxUnavailable: 1}
    change: {spec: {maxUnavailable: 50%}}
    until: [status.observedGeneration]
autoscaling/v2 HorizontalPodAutoscaler:
  plain:
    spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: plain}, maxReplicas: 2}
    change: {spec: {maxReplicas: 3}}
    until: [status.conditions]
networking.k8s.io/v1 Ingress:
  plain:
    spec:
      rules:
      - host: a.example.com
        http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: plain, port: {number: 8080}}}}]}
    change: {spec: {tls: [{hosts: [a.example.com], secretName: plain}]}}
networking.k8s.io/v1 NetworkPolicy:
  plain: {spec: {podSelector: {}}, change: {spec: {ingress: [{ports: [{port: 8080}]}]}}}
rbac.authorization.k8s.io/v1 RoleBinding:
  plain:
    roleRef: {kind: ClusterRole, name: view}
    subjects: [{kind: ServiceAccount, name: plain}]
    change: {subjects: [{kind: User, name: a}]}
