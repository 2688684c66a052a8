# Alertmanager configuration for the alerts of latchd; Docs/Runbooks.md has the steps.
route:
  receiver: operators
  # Without the last two labels, all violated jobs would share one notification.
  group_by: [alertname, job, cluster, latch_namespace, latch]
  group_wait: 10s
  group_interval: 1m
  repeat_interval: 4h

receivers:
  - name: operators
    # Write your own address here, or use another kind of receiver, such as `email_configs`.
    webhook_configs:
      - url: http://127.0.0.1:5001/
