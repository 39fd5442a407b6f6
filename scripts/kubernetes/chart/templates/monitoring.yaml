{{- $name := include "dunlin.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- $on := list "true" (ternary "auto" "" (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
{{- if has (toString $monitoring.serviceMonitor) $on }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  endpoints:
    - port: metrics
      interval: {{ $monitoring.interval }}
{{- end }}
{{- if has (toString $monitoring.rules) $on }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "files/alerts.yaml" | trim | nindent 2 }}
{{- end }}
