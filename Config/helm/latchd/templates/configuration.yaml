{{- define "latchd.configuration" -}}
cluster: {{ include "latchd.cluster" . | quote }}
data: /var/lib/latchd/data
members:
  {{- range until (int .Values.replicas) }}
  {{- $host := printf "%s-%d.%s" (include "latchd.fullname" $) . (include "latchd.domain" $) }}
  - {id: {{ add1 . }}, peer: "{{ $host }}:7301", client: "{{ $host }}:7401", status: "{{ $host }}:7501"}
  {{- end }}
listen: {peer: "{{ .Values.listen }}:7301", client: "{{ .Values.listen }}:7401"}
status: "{{ .Values.listen }}:7501"
{{- end }}

{{- /* The configuration is a part of a pod's template, so no later value reaches a running pod. */}}
{{- define "latchd.configurationVariables" -}}
{{- $lines := list }}
{{- range $key, $value := .Values.config }}{{ $lines = append $lines (print $key ": " (toJson $value)) }}{{ end -}}
{{ include "latchd.variables" (dict "CONFIGURATION" (include "latchd.configuration" .) "TUNING" (join "\n" $lines)) }}
{{- end }}

{{- $name := include "latchd.fullname" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" $name) }}
{{- fail (printf "The name %s must begin with a letter, and have at most 45 letters, digits and hyphens. Change the release's name, or set fullnameOverride." $name) }}
{{- end }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $own := print $.Release.Name "/" $.Template.BasePath }}
{{- /* That of 0.4 has no annotation. */}}
{{- $owner := dig "annotations" "latchd/chart" (eq (toString .spec.serviceName) (print $.Release.Name "-nodes") | ternary $own "") .metadata }}
{{- if and (eq $owner $own) (ne .metadata.name $name) }}
{{- fail (printf "This release has the cluster %s, and %s would be a second, empty one. Set fullnameOverride: %[1]s" .metadata.name $name) }}
{{- end }}
{{- end }}
{{- $stopped := "" }}
{{- range .Values.stoppedPods }}
{{- if ge (int .) (int $.Values.replicas) }}
{{- fail (printf "stoppedPods has %v, but the pods are 0 to %d." . (sub $.Values.replicas 1)) }}
{{- end }}
{{- $stopped = printf "%s%s-%v\n" $stopped $name . }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "latchd.metadata" (list . "") }}
data:
  # These are no part of the nodes' template, so a change restarts none.
  stopped: {{ quote $stopped }}
  rules: {{ toJson .Values.rules | sha256sum | quote }}
  # Only pods of 0.4's chart read the rest. They keep their files, or get some without the value config.
  {{- $present := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
  {{- range until (int .Values.replicas) }}
  {{- $key := printf "%s-%d.yaml" $name . }}
  {{- $security := eq $.Values.tls.source "insecure" | ternary "insecure: true" (print "tls: /tls/node-" (add1 .)) }}
  {{ $key }}: |
    {{- get $present $key | default (printf "node: %d\n%s\n%s" (add1 .) $security (include "latchd.configuration" $)) | trim | nindent 4 }}
  {{- end }}
  prepare.sh: |
    {{- .Files.Get "files/prepare.sh" | nindent 4 }}
