apiVersion: v1
kind: ConfigMap
metadata:
  name: page
data:
  index.html: {{ .Values.greeting | quote }}
  nodes: {{ len (lookup "v1" "Node" "" "").items | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 1
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        checksum/page: {{ sha256sum .Values.greeting | quote }}
    spec:
      serviceAccountName: web
      terminationGracePeriodSeconds: 1
      # Charts are full of empty values.
      nodeSelector:
      securityContext: {}
      tolerations: []
      containers:
        - name: main
          image: {{ .Values.image }}
          command: [sh, -c, "trap exit TERM; httpd -f -p 8080 -h /www & wait"]
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {port: http}
            periodSeconds: 1
            timeoutSeconds: 10
          volumeMounts:
            - {name: page, mountPath: /www}
      volumes:
        - name: page
          configMap: {name: page}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports:
    - {port: 80, targetPort: http}
{{- if and .Values.budget (.Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget") }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: web}
{{- end }}
