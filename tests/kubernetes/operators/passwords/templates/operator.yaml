apiVersion: v1
kind: ConfigMap
metadata:
  name: passwords
data:
  passwords.py: {{ .Files.Get "passwords.py" | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: passwords
spec:
  # Two operators must not work at the same time.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: passwords}
  template:
    metadata:
      labels: {app: passwords}
      # Each upgrade has a new certificate, and so needs a new pod.
      annotations: {example.h9s.io/revision: "{{ .Release.Revision }}"}
    spec:
      serviceAccountName: passwords
      securityContext: {runAsUser: 1000}
      containers:
      - name: operator
        image: {{ .Values.image }}
        command: [kopf, run, --standalone, "--namespace={{ .Release.Namespace }}", /operator/passwords.py]
        readinessProbe:
          tcpSocket: {port: 9443}
          periodSeconds: 1
        volumeMounts:
        - {name: program, mountPath: /operator}
        - {name: tls, mountPath: /tls}
      volumes:
      - {name: program, configMap: {name: passwords}}
      - {name: tls, secret: {secretName: passwords-tls}}
