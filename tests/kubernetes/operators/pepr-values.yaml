admission: &pod
  image: h9s-test.invalid/operators:1
  # By default the probes come after 10 s, then each 10 s, and a pod that is not ready after 30 s is killed.
  readinessProbe: {initialDelaySeconds: 0, periodSeconds: 1, timeoutSeconds: 10}
  livenessProbe: {timeoutSeconds: 10, failureThreshold: 15}
  # Pepr's first process ignores SIGTERM.
  terminationGracePeriodSeconds: 0
watcher: *pod
