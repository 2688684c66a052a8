apiVersion: v1
kind: Service
{{ include "latchd.metadata" (list . "-nodes") }}
spec:
  clusterIP: None
  # A node becomes ready only after it has found a majority by these names.
  publishNotReadyAddresses: true
  selector:
    {{- include "latchd.labels" . | nindent 4 }}
  ports:
    - {name: peers, port: 7301}
    - {name: clients, port: 7401}
    - {name: status, port: 7501}
---
# Any ready node, for clients that take one address.
apiVersion: v1
kind: Service
{{ include "latchd.metadata" (list . "") }}
  {{- with (.Values.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector:
    {{- include "latchd.labels" . | nindent 4 }}
  ports:
    - {name: clients, port: 7401}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "latchd.metadata" (list . "") }}
spec:
  podSelector:
    matchLabels:
      {{- include "latchd.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7401}, {port: 7501}]
    - ports: [{port: 7301}]
      from:
        - podSelector:
            matchLabels:
              {{- include "latchd.labels" . | nindent 14 }}
{{- end }}
