{{/* The begin of all names. It is the release's name by default, also in a dependency, because volumes keep their names. */}}
{{- define "latchd.fullname" -}}
{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") }}
{{- end }}

{{- define "latchd.name" -}}
{{ eq (include "latchd.fullname" .) .Release.Name | ternary "latchd" (.Values.nameOverride | default .Chart.Name) }}
{{- end }}

{{- define "latchd.cluster" -}}
{{ .Values.cluster | default (include "latchd.fullname" .) }}
{{- end }}

{{/* A node's host name is the name of its pod in this domain. */}}
{{- define "latchd.domain" -}}
{{ include "latchd.fullname" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "latchd.endpoints" -}}
{{ range until (int .Values.replicas) }}{{ if . }},{{ end }}{{ include "latchd.fullname" $ }}-{{ . }}.{{ include "latchd.domain" $ }}:7401{{ end }}
{{- end }}

{{/* Among pods only the nodes have these labels. Kubernetes does not let a selector change. */}}
{{- define "latchd.labels" -}}
app.kubernetes.io/name: {{ include "latchd.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "latchd.allLabels" -}}
{{ include "latchd.labels" . }}
app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ quote .Release.Service }}
{{- end }}

{{/* Takes the root and the end of the name, which is empty for nodes. */}}
{{- define "latchd.podLabels" -}}
{{- $root := first . }}
{{- $labels := include "latchd.allLabels" $root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/name" (print (include "latchd.name" $root) (last .)) }}
{{- merge $labels ($root.Values.podLabels | default dict) | toYaml }}
{{- end }}

{{/* Takes the root, the end of the name, and perhaps more labels. */}}
{{- define "latchd.metadata" -}}
{{- $root := first . }}
{{- $labels := include "latchd.allLabels" $root | fromYaml }}
{{- $_ := set $labels "helm.sh/chart" (print $root.Chart.Name "-" $root.Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_.") }}
{{- range slice . 2 }}{{ $labels = mergeOverwrite $labels . }}{{ end -}}
metadata:
  name: {{ print (include "latchd.fullname" $root) (index . 1) | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
{{- end }}

{{/* The annotations of other pods than the nodes'. They stay out of a service mesh if the nodes do. */}}
{{- define "latchd.toolAnnotations" -}}
cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
{{- range $key, $value := .Values.podAnnotations }}
{{- if and (hasSuffix "inject" $key) (has $value (list "false" "disabled")) }}
{{ $key }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings of all pods. */}}
{{- define "latchd.pod" -}}
{{- $rights := .Values.podSecurityContext | default dict }}
{{- /* After `--reuse-values` a release of 0.4 has none of the newer defaults. */}}
{{- $ids := and (hasKey .Values "nameOverride") (hasKey .Values "clusterDomain") | ternary dict (dict "runAsUser" 7301 "runAsGroup" 7301 "fsGroup" 7301) }}
{{- $fixed := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- mergeOverwrite $fixed $ids $rights | toYaml | nindent 2 }}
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

{{- define "latchd.ownKeyOnly" -}}
{{ if and .Values.tls.ownKeyOnly (ne .Values.tls.source "insecure") }}yes{{ end }}
{{- end }}

{{/* The settings of all containers. They end with the list of variables. Takes the root, and node, job or tool. */}}
{{- define "latchd.container" -}}
{{- $kind := last . }}
{{- with first . }}
{{- $resources := deepCopy (.Values.resources | default dict) }}
{{- /* A LimitRange may tie requests to limits. */}}
{{- if and (eq $kind "tool") (not $resources.limits) }}{{ $_ := set $resources "requests" (dict "cpu" "10m" "memory" "64Mi") }}{{ end }}
{{- $rights := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson $resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- mergeOverwrite $rights (.Values.securityContext | default dict) | toYaml | nindent 2 }}
env:
  - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: NAME, value: {{ include "latchd.fullname" . | quote }}}
  - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
  - {name: REPLICAS, value: {{ quote .Values.replicas }}}
  - {name: LATCHCTL_ENDPOINTS, value: {{ include "latchd.endpoints" . | quote }}}
  {{- if ne .Values.tls.source "insecure" }}
  - {name: LATCHCTL_TLS, value: /tls/{{ if and (eq $kind "node") .Values.tls.ownKeyOnly }}own{{ else }}admin{{ end }}}
  {{- end }}
{{- end }}
{{- end }}

{{/* A command of some scripts. Takes the root and their names. */}}
{{- define "latchd.command" -}}
{{- $root := first . -}}
command:
  - /bin/sh
  - -c
  - |
    {{- range rest . }}
    {{- /* A changed comment restarts no pod. */}}
    {{- regexReplaceAll "(?m)^ *(#.*)?\n" ($root.Files.Get (print "files/" . ".sh") | replace "\r" "") "" | trim | nindent 4 }}
    {{- end }}
{{- end }}

{{/* The variables of a dict that are not empty. Kubernetes reads $$ as $, and would expand $(NAME). */}}
{{- define "latchd.variables" -}}
{{- $all := list }}
{{- range $name, $text := . }}
{{- if $text }}{{ $all = append $all (printf "- {name: %s, value: %s}" $name (replace "$" "$$" $text | toJson)) }}{{ end }}
{{- end }}
{{- join "\n" $all }}
{{- end }}

{{/* A volume of Secrets. Takes a dict: root, name, the number of nodes, and the flags admin, public and optional. */}}
{{- define "latchd.certificates" -}}
{{- $owners := empty .admin | ternary list (list "admin") }}
{{- range until (int .nodes) }}{{ $owners = append $owners (print "node-" (add1 .)) }}{{ end -}}
- name: {{ .name | default "tls" }}
  {{- if eq .root.Values.tls.source "insecure" }}
  emptyDir: {}
  {{- else }}
  projected:
    defaultMode: 288  # 0440
    sources:
      {{- range $owner := $owners }}
      - secret:
          name: {{ include "latchd.fullname" $.root }}-{{ $owner }}
          {{- if $.optional }}
          optional: true
          {{- end }}
          items:
            {{- range list "ca.crt" "tls.crt" (empty $.public | ternary "tls.key" "") | compact }}
            - {key: {{ . }}, path: {{ $owner }}/{{ . }}}
            {{- end }}
      {{- end }}
  {{- end }}
{{- end }}

{{/* The volumes that common.sh needs. A deleted pod gets no new token, so this one outlasts the grace period. */}}
{{- define "latchd.volumes" -}}
- {name: scratch, emptyDir: {}}
- name: account
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 86400}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{- define "latchd.mounts" -}}
volumeMounts:
  - {name: tls, mountPath: /tls}
  - {name: scratch, mountPath: /tmp}
  - {name: account, mountPath: /account}
{{- end }}

{{/* An account and its Role, which ends with the list of rules. Takes the root, the end of the name, and annotations. */}}
{{- define "latchd.account" -}}
{{- $root := first . }}
{{- $name := print (include "latchd.fullname" $root) (index . 1) | quote }}
{{- $metadata := include "latchd.metadata" (initial .) }}
{{- with last . }}{{ $metadata = print $metadata "\n  annotations:" (toYaml . | nindent 4) }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
{{ $metadata }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{- /* Only a cluster's administrator may bind a Role that does not exist yet. */}}
{{ $metadata | replace `hook-weight: "-2"` `hook-weight: "-1"` }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $root.Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
{{- $name = include "latchd.fullname" $root }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ range until 7 }}{{ if . }}, {{ end }}{{ $name }}-{{ . }}{{ end }}]
    verbs: [get]
{{- end }}
