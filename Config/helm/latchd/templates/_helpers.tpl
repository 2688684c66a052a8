{{- define "latchd.cluster" -}}
{{ .Values.cluster | default .Release.Name }}
{{- end }}

{{/* A node's host name is the name of its pod in this domain. */}}
{{- define "latchd.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "latchd.endpoints" -}}
{{ range until (int .Values.replicas) }}{{ if . }},{{ end }}{{ $.Release.Name }}-{{ . }}.{{ include "latchd.domain" $ }}:7401{{ end }}
{{- end }}

{{/* Among pods only the nodes have these labels. */}}
{{- define "latchd.labels" -}}
app.kubernetes.io/name: latchd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes the root and the end of the name. */}}
{{- define "latchd.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ print $root.Release.Name (last .) | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "latchd.labels" $root | nindent 4 }}
{{- end }}

{{/* The settings of all pods. */}}
{{- define "latchd.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- /* latchd hands leadership over and ends within 5 s by itself. */}}
terminationGracePeriodSeconds: 10
securityContext:
  runAsNonRoot: true
  runAsUser: 7301
  runAsGroup: 7301
  fsGroup: 7301
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The settings of all containers. They end with the list of variables. */}}
{{- define "latchd.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: LATCHCTL_ENDPOINTS, value: {{ include "latchd.endpoints" . | quote }}}
  {{- if ne .Values.tls.source "insecure" }}
  - {name: LATCHCTL_TLS, value: /tls/admin}
  {{- end }}
{{- end }}

{{/* The volume with the certificates of admin and of some nodes. Takes the root and the number of nodes. */}}
{{- define "latchd.certificates" -}}
{{- $root := first . }}
{{- $owners := list "admin" }}
{{- range until (int (last .)) }}{{ $owners = append $owners (print "node-" (add1 .)) }}{{ end -}}
- name: tls
  {{- if eq $root.Values.tls.source "insecure" }}
  emptyDir: {}
  {{- else }}
  projected:
    defaultMode: 288  # 0440
    sources:
      {{- range $owner := $owners }}
      - secret:
          name: {{ $root.Release.Name }}-{{ $owner }}
          items:
            {{- range list "ca.crt" "tls.crt" "tls.key" }}
            - {key: {{ . }}, path: {{ $owner }}/{{ . }}}
            {{- end }}
      {{- end }}
  {{- end }}
{{- end }}
