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
        spec:
          {{- include "latchd.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              command:
                - /bin/sh
                - -ec
                - |
                  mkdir -p /backups/{{ .Release.Name }}
                  cd /backups/{{ .Release.Name }}
                  latchctl backup unchecked
                  latchd verify unchecked
                  file=$(date -u +%Y%m%dT%H%M%SZ).latch
                  mv unchecked "$file"
                  ln -sf "$file" newest
                  sync .
                  ls -r ????????T??????Z.latch | grep -vxF "$file" | tail -n +{{ int .Values.backup.keep }} | xargs -r rm
              {{- include "latchd.container" . | nindent 14 }}
              volumeMounts:
                - {name: tls, mountPath: /tls}
                - {name: backups, mountPath: /backups}
          volumes:
            - {name: backups, persistentVolumeClaim: {claimName: {{ quote .Values.backup.claim }}}}
            {{- include "latchd.certificates" (list . 0) | nindent 12 }}
{{- if .Values.stoppedPods }}
---
# Lets an operator read the backups during a repair.
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-backups
  namespace: {{ quote .Release.Namespace }}
spec:
  {{- include "latchd.pod" . | nindent 2 }}
  containers:
    - name: latchd
      command: [/bin/sh, -c, 'trap exit TERM; sleep infinity & wait']
      {{- include "latchd.container" . | nindent 6 }}
      volumeMounts:
        - {name: backups, mountPath: /backups, readOnly: true}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: {{ quote .Values.backup.claim }}}}
{{- end }}
{{- end }}
