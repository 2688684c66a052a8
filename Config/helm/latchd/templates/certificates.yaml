{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "latchd.fullname" . }}
{{- if not .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "latchd.metadata" (list . "-self-signed") }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "latchd.metadata" (list . "-ca") }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: {{ $name }} CA
  duration: 87600h0m0s
  # A renewal keeps the key, so that old and new certificates work together.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "latchd.metadata" (list . "-ca") }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- $owners := dict "admin" "client/admin" }}
{{- range until (int .Values.replicas) }}{{ $_ := set $owners (print "node-" (add1 .)) (print "node/" (add1 .)) }}{{ end }}
{{- range .Values.tls.clients }}{{ $_ := set $owners (print "client-" .) (print "client/" .) }}{{ end }}
{{- if .Values.monitoring.podMonitor }}{{ $_ := set $owners "client-prometheus" "client/prometheus" }}{{ end }}
{{- range $owner, $path := $owners }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "latchd.metadata" (list $ (print "-" $owner)) }}
spec:
  secretName: {{ $name }}-{{ $owner }}
  commonName: {{ trunc 64 $owner }}
  uris: ["spiffe://{{ include "latchd.cluster" $ | lower }}/{{ $path }}"]
  {{- if hasPrefix "node/" $path }}
  usages: [digital signature, client auth, server auth]
  dnsNames:
    - {{ $name }}-{{ sub (base $path) 1 }}.{{ include "latchd.domain" $ }}
    {{- $service := print $name "." $.Release.Namespace }}
    {{- $full := print $service ".svc." ($.Values.clusterDomain | default "cluster.local") }}
    {{- range concat (list $name $service (print $service ".svc") $full "localhost") $.Values.tls.hosts | uniq }}
    - {{ quote . }}
    {{- end }}
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
  {{- /* With ownKeyOnly a running node gets new certificates, but no new key. */}}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: {{ if and $.Values.tls.ownKeyOnly (hasPrefix "node/" $path) }}Never{{ else }}Always{{ end }}}
  issuerRef: {{ $.Values.tls.issuerRef | default (dict "name" (print $name "-ca")) | toJson }}
{{- end }}
{{- else if or .Values.tls.issuerRef .Values.tls.clients .Values.tls.hosts }}
{{- fail "tls.issuerRef, tls.clients and tls.hosts need tls.source=cert-manager." }}
{{- end }}
