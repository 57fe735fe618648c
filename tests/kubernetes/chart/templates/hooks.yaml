apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: main
          image: {{ .Values.image }}
          command: [sh, -c, "echo revision {{ .Release.Revision }}; {{ .Values.migration }}"]
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: uninstalled
  annotations:
    helm.sh/hook: post-delete
---
apiVersion: v1
kind: Pod
metadata:
  name: check
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  containers:
    - name: main
      image: {{ .Values.image }}
      command: [sh, -c, "echo page: $(cat /www/index.html); grep -q {{ .Values.greeting }} /www/index.html"]
      volumeMounts:
        - {name: page, mountPath: /www}
  volumes:
    - name: page
      configMap: {name: page}
