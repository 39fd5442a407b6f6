{{- if .Values.networkPolicy.enabled }}
{{- $name := include "dunlin.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" .) | nindent 2 }}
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
        {{- if (.Values.standby).address }}
        - podSelector:
            matchLabels: {app: {{ $name }}-follower}
        {{- end }}
        {{- with .Values.networkPolicy.clients }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- if include "dunlin.externalType" . }}
    - ports: [{port: 6381}]
      {{- with .Values.networkPolicy.externalClients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.metrics }}
    - ports: [{port: 9121}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- if .Values.networkPolicy.egress }}
{{- /* A policy sees the port of the name server's pod, not that of its Service. On OpenShift that is 5353. */}}
{{- $dns := "{port: 53, protocol: UDP}, {port: 53}, {port: 5353, protocol: UDP}, {port: 5353}" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-egress
  {{- include "dunlin.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchExpressions: [{key: app, operator: In, values: [{{ $name }}, {{ $name }}-job]}]
  policyTypes: [Egress]
  egress:
    - ports: [{port: 6379}, {port: 16379}]
      to:
        - podSelector:
            matchLabels: {app: {{ $name }}}
    # No selector can name the name server, the Kubernetes API and a bucket in every cluster.
    {{- $ports := list "443" "6443" }}
    {{- range compact (list (.Values.backup.s3).endpoint (.Values.restore.s3).endpoint) }}
    {{- $ports = append $ports (regexFind ":[0-9]+$" (urlParse .).host | trimPrefix ":" | default (ternary "80" "443" (hasPrefix "http:" .))) }}
    {{- end }}
    - ports: [{{ $dns }}{{ range uniq $ports }}, {port: {{ . }}}{{ end }}]
    {{- with .Values.networkPolicy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- if (.Values.standby).address }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-follower
  {{- include "dunlin.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}-follower}
  policyTypes: [Egress]
  egress:
    - ports: [{port: 6379}]
      to:
        - podSelector:
            matchLabels: {app: {{ $name }}}
    - ports: [{{ $dns }}, {port: {{ splitList ":" .Values.standby.address | last }}}]
    {{- with .Values.networkPolicy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
