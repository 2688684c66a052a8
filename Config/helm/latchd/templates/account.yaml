# prepare.sh may write one ConfigMap. stop.sh reads which pods are deleted.
{{ include "latchd.account" (list . "" dict) }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "latchd.fullname" . }}-founders]
    verbs: [create, patch]
