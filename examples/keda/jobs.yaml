# Celery's workers, by the metrics of their queue. For a release named millrace in the namespace shop.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: celery-workers
  namespace: shop
spec:
  scaleTargetRef:
    name: celery-workers
  # The depth does not count running jobs, so keep a worker for them.
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    # One worker for each 50 jobs that wait.
    - type: prometheus
      name: depth
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc.cluster.local:9090
        threshold: "50"
        # A queue that has long been empty has no series, and neither has one that nobody could count. The second line
        # bridges a change of leader. The third answers 0 only if all nodes are up and have counted.
        # Otherwise the result is empty, which is an error for KEDA.
        query: |
          max(millrace_queue_depth{job="millrace/shop/millrace", db="1", queue="celery"})
          or max(last_over_time(millrace_queue_depth{job="millrace/shop/millrace", db="1", queue="celery"}[2m]))
          or (max(millrace_problems{job="millrace/shop/millrace", code=~"figures-old|no-leader|not-ready"}) == 0 and min(up{job="millrace/shop/millrace"}) == 1)
        ignoreNullValues: "false"
