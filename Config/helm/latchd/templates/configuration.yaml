{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) }}
{{- fail "The release's name must begin with a letter, and have at most 45 letters, digits and hyphens." }}
{{- end }}
{{- define "latchd.files" }}
{{- $pods := until (int .Values.replicas) }}
{{- range $pods }}
{{ $.Release.Name }}-{{ . }}.yaml: |
  cluster: {{ include "latchd.cluster" $ | quote }}
  node: {{ add1 . }}
  data: /var/lib/latchd/data
  {{- if eq $.Values.tls.source "insecure" }}
  insecure: true
  {{- else }}
  tls: /tls/node-{{ add1 . }}
  {{- end }}
  members:
    {{- range $pods }}
    {{- $host := printf "%s-%d.%s" $.Release.Name . (include "latchd.domain" $) }}
    - {id: {{ add1 . }}, peer: "{{ $host }}:7301", client: "{{ $host }}:7401", status: "{{ $host }}:7501"}
    {{- end }}
  listen: {peer: "{{ $.Values.listen }}:7301", client: "{{ $.Values.listen }}:7401"}
  status: "{{ $.Values.listen }}:7501"
  {{- range $key, $value := $.Values.config }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
{{- end }}
{{- end }}
{{- $stopped := "" }}
{{- range .Values.stoppedPods }}
{{- if ge (int .) (int $.Values.replicas) }}
{{- fail (printf "stoppedPods has %v, but the pods are 0 to %d." . (sub $.Values.replicas 1)) }}
{{- end }}
{{- $stopped = printf "%s%s-%v\n" $stopped $.Release.Name . }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "latchd.metadata" (list . "") }}
data:
  {{- include "latchd.files" . | trim | nindent 2 }}
  # This is no part of the pods' template, so a change restarts nothing.
  stopped: {{ quote $stopped }}
  prepare.sh: |
    {{- .Files.Get "files/prepare.sh" | nindent 4 }}
