# The alert that only the chart has. It fills in REPLICAS.
groups:
  - name: pyetcd
    rules:
      - alert: EtcdPodMissing  # a pod without an address is no target, so it has no `up`
        expr: count by (namespace, job) (up{}) < REPLICAS or absent(up{})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A member's pod is missing or cannot be scheduled.
