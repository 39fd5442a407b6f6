{{- $name := include "dunlin.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- $on := list "true" (ternary "auto" "" (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
{{- if has (toString $monitoring.serviceMonitor) $on }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" . "labels" $monitoring.labels) | nindent 2 }}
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
  {{- include "dunlin.metadata" (dict "root" . "labels" $monitoring.labels) | nindent 2 }}
{{- $alerts := .Files.Get "files/alerts.yaml" | fromYaml }}
{{- /* Without this, the rules of each release would fire for all. Only the chart's ServiceMonitor makes the job's name known. */}}
{{- if has (toString $monitoring.serviceMonitor) $on }}
{{- /* A constant, since a release whose pods are all gone has no series. */}}
{{- $scope := printf `label_replace(label_replace(vector(1), "namespace", %q, "", ""), "job", %q, "", "")` .Release.Namespace $name }}
{{- range $group := $alerts.groups }}
{{- range $rule := $group.rules }}
{{- $_ := set $rule "expr" (printf "(%s)\nand on (namespace, job) %s" (trim $rule.expr) $scope) }}
{{- end }}
{{- end }}
{{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
