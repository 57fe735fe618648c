# Prometheus reads all metrics through the gateways' node proxy, so no machine has to open a port.
apiVersion: v1
kind: Namespace
metadata:
  name: monitoring
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: prometheus
  namespace: monitoring
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: h9s-monitoring
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
- apiGroups: [""]
  resources: [nodes/proxy]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: h9s-monitoring
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: h9s-monitoring}
subjects:
- {kind: ServiceAccount, name: prometheus, namespace: monitoring}
