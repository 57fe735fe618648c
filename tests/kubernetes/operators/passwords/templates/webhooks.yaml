{{- $host := printf "passwords.%s.svc" .Release.Namespace }}
{{- $ca := genCA "passwords" 3650 }}
{{- $certificate := genSignedCert $host nil (list $host) 3650 $ca }}
apiVersion: v1
kind: Secret
metadata:
  name: passwords-tls
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
---
apiVersion: v1
kind: Service
metadata:
  name: passwords
spec:
  selector: {app: passwords}
  ports:
  - {port: 443, targetPort: 9443}
{{- range $kind, $handler := dict "Mutating" "record-creator" "Validating" "check-length" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: {{ $kind }}WebhookConfiguration
metadata:
  name: passwords-{{ $.Release.Namespace }}
webhooks:
- name: passwords.example.h9s.io
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig:
    caBundle: {{ b64enc $ca.Cert }}
    service: {namespace: "{{ $.Release.Namespace }}", name: passwords, path: /{{ $handler }}}
  namespaceSelector:
    matchLabels: {kubernetes.io/metadata.name: "{{ $.Release.Namespace }}"}
  rules:
  - {apiGroups: [example.h9s.io], apiVersions: [v1], resources: [passwords], operations: [CREATE]}
{{- end }}
