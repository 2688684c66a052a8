{{- define "latchd.rules" -}}
{{ include "latchd.pod" . }}
restartPolicy: OnFailure
containers:
  - name: rules
    command: [/bin/sh, -ec, 'printenv RULES | latchctl access apply - --timeout 1m']
    {{- include "latchd.container" . | nindent 4 }}
      {{- /* Kubernetes reads $$ as $, and would expand $(NAME). */}}
      - {name: RULES, value: {{ join "\n" .Values.rules | replace "$" "$$" | toJson }}}
    volumeMounts:
      - {name: tls, mountPath: /tls}
volumes:
  {{- include "latchd.certificates" (list . 0) | nindent 2 }}
{{- end }}
{{- if and .Values.rules (not .Values.stoppedPods) }}
# A Job cannot change, so new rules give it a new name. It also runs after a repair, because a backup has old rules.
apiVersion: batch/v1
kind: Job
{{ include "latchd.metadata" (list . (print "-rules-" (include "latchd.rules" . | sha256sum | trunc 8))) }}
spec:
  backoffLimit: 1000
  template:
    spec:
      {{- include "latchd.rules" . | nindent 6 }}
{{- end }}
