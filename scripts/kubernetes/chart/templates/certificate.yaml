{{- $tls := .Values.tls }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $tls.certManager.issuerRef $tls.authClients) }}
{{- fail "the other values of tls need tls.enabled=true" }}
{{- end }}
{{- if and $tls.enabled (eq (empty $tls.existingSecret) (empty $tls.certManager.issuerRef)) }}
{{- fail "tls.enabled needs either tls.existingSecret or tls.certManager.issuerRef" }}
{{- end }}
{{- if $tls.certManager.issuerRef }}
{{- $name := include "dunlin.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  secretName: {{ include "dunlin.tlsSecret" . }}
  issuerRef: {{- toYaml $tls.certManager.issuerRef | nindent 4 }}
  commonName: {{ $name }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    {{- $hosts := list $name (printf "*.%s" $name) (printf "%s-client" $name) }}
    {{- if (.Values.forwarding).enabled }}{{ $hosts = append $hosts (printf "%s-forwarding" $name) }}{{ end }}
    {{- range $host := $hosts }}
    - {{ quote $host }}
    - "{{ $host }}.{{ $.Release.Namespace }}"
    - "{{ $host }}.{{ $.Release.Namespace }}.svc"
    - "{{ $host }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}"
    {{- end }}
{{- end }}
