# Two PostgreSQL servers. Patroni elects the primary with the Endpoints `postgres`, and writes its address there.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: patroni
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: patroni
rules:
- {apiGroups: [""], resources: [endpoints], verbs: [get, list, watch, create, patch]}
- {apiGroups: [""], resources: [pods], verbs: [list, watch, patch]}
- {apiGroups: [""], resources: [services], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: patroni
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: patroni}
subjects:
- {kind: ServiceAccount, name: patroni}
---
apiVersion: v1
kind: Service
metadata:
  name: postgres
spec:
  ports:
  - {name: postgresql, port: 5432}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: patroni
data:
  patroni.yaml: |
    scope: postgres
    kubernetes:
      labels: {app: patroni}
      use_endpoints: true
      ports: [{name: postgresql, port: 5432}]
    restapi: {listen: "0.0.0.0:8008"}
    bootstrap:
      dcs: {loop_wait: 1, retry_timeout: 25, ttl: 60}
      initdb: [no-sync]
    postgresql:
      listen: 0.0.0.0:5432
      bin_dir: /usr/lib/postgresql/15/bin
      data_dir: /data/postgres
      pgpass: /tmp/pgpass
      basebackup: [no-sync, {checkpoint: fast}]
      parameters: {fsync: "off", shared_buffers: 16MB, unix_socket_directories: /tmp}
      pg_hba: [local all all trust, host all all all md5, host replication all all md5]
      authentication:
        superuser: {username: postgres, password: test}
        replication: {username: replicator, password: test}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: postgres
  selector:
    matchLabels: {app: patroni}
  template:
    metadata:
      labels: {app: patroni, cluster-name: postgres}
    spec:
      serviceAccountName: patroni
      securityContext: {runAsUser: 999, runAsGroup: 999}
      containers:
      - name: patroni
        image: h9s-test.invalid/operators:1
        command: [patroni, /etc/patroni/patroni.yaml]
        env:
        - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
        - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
        readinessProbe:
          httpGet: {path: /readiness, port: 8008}
          periodSeconds: 1
          timeoutSeconds: 10
        volumeMounts:
        - {name: configuration, mountPath: /etc/patroni}
        - {name: data, mountPath: /data}
      volumes:
      - {name: configuration, configMap: {name: patroni}}
      - {name: data, emptyDir: {}}
