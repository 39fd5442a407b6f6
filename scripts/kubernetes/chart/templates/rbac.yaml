{{- $name := include "dunlin.name" . -}}
{{- $pods := list }}
{{- $services := list }}
{{- range until (include "dunlin.podCount" . | int) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- $services = append $services (printf "%s-%d-external" $name .) }}
{{- end }}
{{- range $account := compact (list $name (and (include "dunlin.spreads" .) (print $name "-spread"))) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  {{- include "dunlin.metadata" (dict "root" $ "annotations" (and (eq $account $name) ($.Values.serviceAccount).annotations)) | nindent 2 }}
automountServiceAccountToken: false
{{- if include "dunlin.hasRoles" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $account }}
  {{- include "dunlin.metadata" (dict "root" $) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get, patch]}
  {{- if ne $account $name }}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create]}
  {{- else }}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [patch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
  {{- if include "dunlin.externalType" $ }}
  - {apiGroups: [""], resources: [services], resourceNames: {{ toJson $services }}, verbs: [get]}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $account }}
  {{- include "dunlin.metadata" (dict "root" $) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}}
{{- end }}
{{- end }}
