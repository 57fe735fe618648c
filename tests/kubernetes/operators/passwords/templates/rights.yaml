apiVersion: v1
kind: ServiceAccount
metadata:
  name: passwords
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: passwords
rules:
- {apiGroups: [example.h9s.io], resources: [passwords], verbs: [list, watch, patch]}
- {apiGroups: [example.h9s.io], resources: [passwords/status], verbs: [patch]}
- {apiGroups: [""], resources: [secrets, events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: passwords
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: passwords}
subjects:
- {kind: ServiceAccount, name: passwords, namespace: "{{ .Release.Namespace }}"}
