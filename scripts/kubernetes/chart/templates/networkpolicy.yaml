{{- if .Values.networkPolicy.enabled }}
{{- $name := include "dunlin.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6379}, {port: 16379}]
      from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
    - ports: [{port: 6379}{{ if (.Values.forwarding).enabled }}, {port: 6380}{{ end }}]
      from:
        - podSelector:
            matchLabels: {app: {{ $name }}-job}
        {{- with .Values.networkPolicy.clients }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with .Values.networkPolicy.metrics }}
    - ports: [{port: 9121}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
