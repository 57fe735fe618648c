apiVersion: v1
kind: ConfigMap
metadata:
  name: prometheus
  namespace: monitoring
data:
  prometheus.yml: |
    global:
      scrape_interval: 15s
      evaluation_interval: 15s
    rule_files: [/etc/alerts/*.yaml]
    # To have alerts sent, name your Alertmanager:
    # alerting: {alertmanagers: [{static_configs: [{targets: ["alertmanager:9093"]}]}]}
    scrape_configs:
    # The processes of h9s on each machine. They come with labels `job` and `instance` of their own.
    - &through-the-node-proxy
      job_name: components
      metrics_path: /metrics/components
      honor_labels: true
      scheme: https
      tls_config: &tls {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      authorization: &token {type: Bearer, credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
      # Debian's Prometheus has no kubernetes_sd_configs.
      http_sd_configs:
      - url: https://kubernetes.default.svc/api/v1/nodes?as=targets
        refresh_interval: 15s
        tls_config: *tls
        authorization: *token
      relabel_configs:
      - {target_label: instance, source_labels: [__address__]}
      - {target_label: __address__, replacement: kubernetes.default.svc}
      - target_label: __metrics_path__
        source_labels: [instance, __metrics_path__]
        separator: /proxy
        replacement: /api/v1/nodes/$1
    # The states of objects. Only the machine of the active controller manager has any.
    - {<<: *through-the-node-proxy, job_name: kube-state-metrics, metrics_path: /metrics/state}
    # What containers use.
    - <<: *through-the-node-proxy
      job_name: cadvisor
      metrics_path: /metrics/cadvisor
      metric_relabel_configs: [{target_label: node, source_labels: [instance]}]
---
# Two copies on different machines collect the same, so one of them sees the loss of the other's machine.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: prometheus
  namespace: monitoring
spec:
  replicas: 2
  selector:
    matchLabels: {app: prometheus}
  template:
    metadata:
      labels: {app: prometheus}
    spec:
      serviceAccountName: prometheus
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: prometheus}
      containers:
      - name: prometheus
        image: prom/prometheus:v2.55.1
        args:
        - --config.file=/etc/config/prometheus.yml
        - --storage.tsdb.path=/data
        - --storage.tsdb.retention.time=7d
        - --storage.tsdb.retention.size=2GB
        - --web.user-assets=/etc/dashboard
        ports:
        - {name: http, containerPort: 9090}
        readinessProbe:
          httpGet: {path: /-/ready, port: http}
          periodSeconds: 2
        resources:
          requests: {cpu: 50m, memory: 128Mi}
        volumeMounts:
        - {name: config, mountPath: /etc/config}
        - {name: alerts, mountPath: /etc/alerts}
        - {name: dashboard, mountPath: /etc/dashboard}
        - {name: data, mountPath: /data}
      volumes:
      - {name: config, configMap: {name: prometheus}}
      - {name: alerts, configMap: {name: alerts}}
      - {name: dashboard, configMap: {name: dashboard}}
      - {name: data, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata:
  name: prometheus
  namespace: monitoring
spec:
  selector: {app: prometheus}
  sessionAffinity: ClientIP
  ports:
  - {name: http, port: 9090}
