{{- /* A node's pod. It ends with its annotations. */}}
{{- define "latchd.node" -}}
{{- $name := include "latchd.fullname" . }}
{{- $ownKeyOnly := include "latchd.ownKeyOnly" . }}
{{- $selector := dict "matchLabels" (include "latchd.labels" . | fromYaml) | toJson }}
{{- $apart := printf "{topologyKey: kubernetes.io/hostname, labelSelector: %s}" $selector -}}
spec:
  {{- include "latchd.pod" . | nindent 2 }}
  serviceAccountName: {{ quote $name }}
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 3600 }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.spread.machines "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ $apart }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 100, podAffinityTerm: {{ $apart }}}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      labelSelector: {{ $selector }}
      {{- if eq .Values.spread.zones "required" }}
      whenUnsatisfiable: DoNotSchedule
      # With fewer zones, one of them would have a majority.
      minDomains: 3
      {{- else }}
      whenUnsatisfiable: ScheduleAnyway
      {{- end }}
  initContainers:
    - name: prepare
      {{- include "latchd.command" (list . "common" "configure" "prepare") | nindent 6 }}
      {{- include "latchd.container" (list . "node") | nindent 6 }}
        {{- include "latchd.configurationVariables" . | nindent 8 }}
        - {name: FOUNDERS, value: {{ $name }}-founders}
      {{- include "latchd.mounts" . | nindent 6 }}
        - {name: data, mountPath: /var/lib/latchd}
        - {name: file, mountPath: /etc/latchd}
        - {name: configuration, mountPath: /chart}
        {{- if $ownKeyOnly }}
        - {name: keys, mountPath: /keys}
        {{- end }}
  containers:
    - name: latchd
      {{- if $ownKeyOnly }}
      {{- include "latchd.command" (list . "renew") | nindent 6 }}
      {{- else }}
      command: [latchd, --config, /etc/latchd/$(POD).yaml, --join]
      {{- end }}
      {{- include "latchd.container" (list . "node") | nindent 6 }}
      ports:
        - {name: peers, containerPort: 7301}
        - {name: clients, containerPort: 7401}
        - {name: status, containerPort: 7501}
      # A node does not answer while it reads its data, or waits to join.
      startupProbe:
        httpGet: {path: /livez, port: status}
        periodSeconds: 2
        failureThreshold: 450
        terminationGracePeriodSeconds: 10
      livenessProbe:
        httpGet: {path: /livez, port: status}
        periodSeconds: 10
        timeoutSeconds: 3
        # latchd hands leadership over and ends within 5 s by itself.
        terminationGracePeriodSeconds: 10
      readinessProbe:
        httpGet: {path: /readyz, port: status}
        periodSeconds: 2
        timeoutSeconds: 2
      lifecycle:
        preStop:
          exec:
            {{- include "latchd.command" (list . "common" "stop") | nindent 12 }}
      {{- include "latchd.mounts" . | nindent 6 }}
        - {name: data, mountPath: /var/lib/latchd}
        - {name: file, mountPath: /etc/latchd, readOnly: true}
        {{- if $ownKeyOnly }}
        - {name: certificates, mountPath: /certificates}
        {{- end }}
  volumes:
    {{- include "latchd.volumes" . | nindent 4 }}
    - {name: configuration, configMap: {name: {{ quote $name }}}}
    - {name: file, emptyDir: {}}
    {{- if $ownKeyOnly }}
    {{- /* All pods have one template, so each has all Secrets. Only the init container sees their keys. */}}
    - {name: tls, emptyDir: {medium: Memory}}
    {{- include "latchd.certificates" (dict "root" . "nodes" .Values.replicas "name" "keys") | nindent 4 }}
    {{- include "latchd.certificates" (dict "root" . "nodes" .Values.replicas "name" "certificates" "public" true) | nindent 4 }}
    {{- else }}
    {{- include "latchd.certificates" (dict "root" . "nodes" .Values.replicas "admin" true) | nindent 4 }}
    {{- end }}
metadata:
  labels:
    {{- include "latchd.podLabels" (list . "") | nindent 4 }}
  annotations:
    kubectl.kubernetes.io/default-container: latchd
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{- $selector := dict "matchLabels" (include "latchd.labels" . | fromYaml) | toJson }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "latchd.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector: {{ $selector }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "latchd.metadata" (list . "") }}
  annotations:
    latchd/chart: {{ print .Release.Name "/" .Template.BasePath | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "latchd.fullname" . }}-nodes
  # All pods start at once: a single node finds no majority and never becomes ready.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    {{- include "latchd.node" . | nindent 4 }}
        # Tells check.sh which pods a change restarts.
        checksum/pod: {{ include "latchd.node" . | sha256sum | quote }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
