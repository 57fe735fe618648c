apiVersion: kubernetes.dask.org/v1
kind: DaskCluster
metadata:
  name: sums
spec:
  scheduler:
    spec:
      containers:
      - name: scheduler
        image: h9s-test.invalid/operators:1
        command: [dask, scheduler, --no-dashboard]
        ports:
        - {name: tcp-comm, containerPort: 8786}
        readinessProbe:
          tcpSocket: {port: tcp-comm}
          periodSeconds: 1
    service:
      type: ClusterIP
      selector: {dask.org/cluster-name: sums, dask.org/component: scheduler}
      ports:
      - {name: tcp-comm, port: 8786, targetPort: tcp-comm}
  worker:
    replicas: 1
    spec:
      containers:
      - name: worker
        image: h9s-test.invalid/operators:1
        command: [dask, worker, --name=$(DASK_WORKER_NAME), --nthreads=1, --no-nanny, --no-dashboard]
