{{- if .Values.backup.claim }}
apiVersion: batch/v1
kind: CronJob
{{ include "latchd.metadata" (list . "-backup") }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ not (empty .Values.stoppedPods) }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels:
            {{- include "latchd.podLabels" (list . "-backup") | nindent 12 }}
        spec:
          {{- include "latchd.pod" . | nindent 10 }}
          restartPolicy: Never
          terminationGracePeriodSeconds: 10
          containers:
            - name: backup
              command:
                - /bin/sh
                - -ec
                - |
                  mkdir -p /backups/{{ include "latchd.fullname" . }}
                  cd /backups/{{ include "latchd.fullname" . }}
                  latchctl backup unchecked
                  latchd verify unchecked
                  file=$(date -u +%Y%m%dT%H%M%SZ).latch
                  mv unchecked "$file"
                  ln -sf "$file" newest
                  sync .
                  ls -r ????????T??????Z.latch | grep -vxF "$file" | tail -n +{{ int .Values.backup.keep }} | xargs -r rm
              {{- include "latchd.container" (list . "job") | nindent 14 }}
              volumeMounts:
                - {name: tls, mountPath: /tls}
                - {name: backups, mountPath: /backups}
          volumes:
            - {name: backups, persistentVolumeClaim: {claimName: {{ quote .Values.backup.claim }}}}
            {{- include "latchd.certificates" (dict "root" . "admin" true) | nindent 12 }}
{{- if .Values.stoppedPods }}
---
# Lets an operator read the backups during a repair.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "latchd.fullname" . }}-backups
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "latchd.podLabels" (list . "-backup") | nindent 4 }}
spec:
  {{- include "latchd.pod" . | nindent 2 }}
  terminationGracePeriodSeconds: 10
  containers:
    - name: latchd
      command: [/bin/sh, -c, 'trap exit TERM; sleep infinity & wait']
      {{- include "latchd.container" (list . "job") | nindent 6 }}
      volumeMounts:
        - {name: backups, mountPath: /backups, readOnly: true}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: {{ quote .Values.backup.claim }}}}
{{- end }}
{{- end }}
