{{- define "latchd.ruleVariables" -}}
{{- /* 0.4's chart kept no record of the list that it applied, but its Job has it. */}}
{{- $former := "" }}
{{- if .Values.rules }}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^%s-rules-[0-9a-f]{8}$" (include "latchd.fullname" $)) .metadata.name) .status.succeeded }}
{{- range (first .spec.template.spec.containers).env }}{{ if eq .name "RULES" }}{{ $former = .value }}{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- end -}}
{{ include "latchd.variables" (dict "RULES" (join "\n" .Values.rules) "RULES_CHECKSUM" (toJson .Values.rules | sha256sum)
    "FORMER_RULES" (replace "$$" "$" $former)) }}
{{- end }}

{{- if or .Values.rules (include "latchd.ownKeyOnly" .) }}
{{- $name := include "latchd.fullname" . }}
{{ include "latchd.account" (list . "-admin" dict) }}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-rules], verbs: [get, create, patch]}
---
# This pod applies the rules, and then waits for an administrator's commands. Unlike a Job, it follows each change of
# the list, also one back to an earlier list, and its forerunner ends without pruning.
apiVersion: apps/v1
kind: StatefulSet
{{ include "latchd.metadata" (list . "-admin" (dict "app.kubernetes.io/name" (print (include "latchd.name" .) "-admin"))) }}
spec:
  replicas: 1
  serviceName: {{ $name }}-admin
  # A pod that is not ready is replaced too.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ include "latchd.name" . }}-admin
      app.kubernetes.io/instance: {{ quote .Release.Name }}
  template:
    metadata:
      labels:
        {{- include "latchd.podLabels" (list . "-admin") | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: latchd
        {{- include "latchd.toolAnnotations" . | nindent 8 }}
    spec:
      {{- include "latchd.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-admin
      # New rules must not wait for a dead machine.
      terminationGracePeriodSeconds: 0
      {{- if .Values.rules }}
      initContainers:
        - name: rules
          {{- include "latchd.command" (list . "common" "rules") | nindent 10 }}
              {{ if .Values.stoppedPods }}remember repair 'repair: due'{{ else }}apply_rules{{ end }}
          {{- include "latchd.container" (list . "tool") | nindent 10 }}
            {{- include "latchd.ruleVariables" . | nindent 12 }}
          {{- include "latchd.mounts" . | nindent 10 }}
      {{- end }}
      containers:
        - name: latchd
          command: [/bin/sh, -c, 'trap exit TERM; sleep infinity & wait']
          {{- include "latchd.container" (list . "tool") | nindent 10 }}
          volumeMounts:
            - {name: tls, mountPath: /tls}
            - {name: scratch, mountPath: /tmp}
      volumes:
        {{- include "latchd.volumes" . | nindent 8 }}
        {{- include "latchd.certificates" (dict "root" . "admin" true) | nindent 8 }}
{{- end }}
