apiVersion: v1
kind: ServiceAccount
metadata:
  name: web
{{- range list "Role" "ClusterRole" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ . }}
metadata:
  name: {{ $.Release.Namespace }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ . }}Binding
metadata:
  name: {{ $.Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ . }}
  name: {{ $.Release.Namespace }}
subjects:
  - kind: ServiceAccount
    name: web
    namespace: {{ $.Release.Namespace }}
{{- end }}
