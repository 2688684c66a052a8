{{- /* Takes the root, and check or rollback. */}}
{{- define "latchd.check" -}}
{{- $kind := last . }}
{{- with first . }}
{{- $name := include "latchd.fullname" . }}
{{- $issues := eq .Values.tls.source "cert-manager" }}
{{- /* This pod tries new resources, before a node stops for them. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "containers" (list dict) | first }}
{{- $size := eq (toJson $running.resources) (toJson .Values.resources) | ternary "tool" "job" -}}
metadata:
  labels:
    {{- include "latchd.podLabels" (list . "-check") | nindent 4 }}
  annotations:
    {{- include "latchd.toolAnnotations" . | nindent 4 }}
spec:
  {{- include "latchd.pod" . | nindent 2 }}
  serviceAccountName: {{ $name }}-check
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - name: check
      {{- include "latchd.command" (list . "common" "rules" "check") | nindent 6 }}
      args: [sh, {{ $kind }}]
      {{- include "latchd.container" (list . $size) | nindent 6 }}
        {{- include "latchd.configurationVariables" . | nindent 8 }}
        {{- include "latchd.ruleVariables" . | nindent 8 }}
        - {name: CLUSTER, value: {{ include "latchd.cluster" . | quote }}}
        - {name: LISTEN, value: {{ quote .Values.listen }}}
        {{- if $issues }}
        - {name: ISSUER, value: {{ print (.Values.tls.issuerRef.kind | default "Issuer") "/" (.Values.tls.issuerRef.name | default (print $name "-ca")) | quote }}}
        {{- end }}
        - {name: STOPPED, value: {{ .Values.stoppedPods | default list | len | quote }}}
        - {name: POD_CHECKSUM, value: {{ include "latchd.node" . | sha256sum | quote }}}
      {{- include "latchd.mounts" . | nindent 6 }}
  volumes:
    {{- include "latchd.volumes" . | nindent 4 }}
    {{- /* Argo CD also runs the hook before the first installation, when no Secret exists. */}}
    {{- include "latchd.certificates" (dict "root" . "admin" true "optional" true "nodes" (ternary 0 .Values.replicas $issues)) | nindent 4 }}
{{- end }}
{{- end }}

{{- $name := include "latchd.fullname" . }}
{{- $deletion := "before-hook-creation,hook-succeeded" }}
{{- $hooks := dict "rollback" "pre-rollback" }}
{{- if not .Values.skipCheck }}{{ $_ := set $hooks "check" "pre-upgrade" }}{{ end }}
{{ include "latchd.account" (list . "-check" (dict "helm.sh/hook" (values $hooks | sortAlpha | join ",") "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" $deletion)) }}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-rules], verbs: [get, create, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  {{- if eq .Values.tls.source "cert-manager" }}
  - {apiGroups: [cert-manager.io], resources: [certificates], resourceNames: [{{ $name }}-admin], verbs: [get]}
  {{- end }}
{{- range $kind, $hook := $hooks }}
{{- $pod := include "latchd.check" (list $ $kind) }}
---
# `kubectl apply` cannot change a Job, so other values give it another name.
apiVersion: batch/v1
kind: Job
{{ include "latchd.metadata" (list $ (printf "-%s-%s" $kind (sha256sum $pod | trunc 8)) (dict "latchd/check" $name)) }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: {{ $deletion }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # For an image that cannot be pulled.
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 86400
  template:
    {{- $pod | nindent 4 }}
{{- end }}
