{{- $selector := dict "matchLabels" (include "latchd.labels" . | fromYaml) | toJson }}
{{- $apart := printf "{topologyKey: kubernetes.io/hostname, labelSelector: %s}" $selector -}}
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
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # All pods start at once: a single node finds no majority and never becomes ready.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    metadata:
      labels:
        {{- include "latchd.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: latchd
        checksum/configuration: {{ include "latchd.files" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "latchd.pod" . | nindent 6 }}
      serviceAccountName: {{ quote .Release.Name }}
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
          command: [/bin/sh, /etc/latchd/prepare.sh]
          {{- include "latchd.container" . | nindent 10 }}
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: FOUNDERS, value: {{ .Release.Name }}-founders}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/latchd}
            - {name: configuration, mountPath: /etc/latchd}
            - {name: tls, mountPath: /tls}
            - {name: scratch, mountPath: /tmp}
            - {name: account, mountPath: /account}
      containers:
        - name: latchd
          command: [latchd, --config, /etc/latchd/$(POD).yaml, --join]
          {{- include "latchd.container" . | nindent 10 }}
          ports:
            - {name: peers, containerPort: 7301}
            - {name: clients, containerPort: 7401}
            - {name: status, containerPort: 7501}
          # A node does not answer while it reads its data, or waits to join.
          startupProbe:
            httpGet: {path: /livez, port: status}
            periodSeconds: 2
            failureThreshold: 450
          livenessProbe:
            httpGet: {path: /livez, port: status}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            httpGet: {path: /readyz, port: status}
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/latchd}
            - {name: configuration, mountPath: /etc/latchd}
            - {name: tls, mountPath: /tls}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - {name: configuration, configMap: {name: {{ quote .Release.Name }}}}
        - {name: scratch, emptyDir: {}}
        {{- include "latchd.certificates" (list . .Values.replicas) | nindent 8 }}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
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
