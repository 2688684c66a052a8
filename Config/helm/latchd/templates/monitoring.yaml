{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "latchd.metadata" (list . "" .Values.monitoring.labels) }}
spec:
  selector:
    matchLabels:
      {{- include "latchd.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: status
      interval: {{ .Values.monitoring.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: latchd}
        - {action: replace, targetLabel: cluster, replacement: {{ .Release.Namespace }}/{{ include "latchd.fullname" . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if ne .Values.tls.source "insecure" }}
      {{- $secret := print (include "latchd.fullname" .) "-client-prometheus" }}
      scheme: https
      tlsConfig:
        # Prometheus dials a pod's address, which no certificate has. Every node's certificate has this name.
        serverName: localhost
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "latchd.metadata" (list . "" .Values.monitoring.labels) }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
