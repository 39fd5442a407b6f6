{{- if ne (toString (.Values.podDisruptionBudget).enabled) "false" }}
{{- $name := include "dunlin.name" . }}
{{- $shards := list }}
{{- if and (include "dunlin.hasRoles" .) (gt (int .Values.replicasPerShard) 0) }}{{ $shards = until (int .Values.shards) | toStrings }}{{ end }}
{{- range $shards }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-shard-{{ . }}
  {{- include "dunlin.metadata" (dict "root" $) | nindent 2 }}
spec:
  # Not maxUnavailable, which Kubernetes would subtract from the size of the whole StatefulSet.
  minAvailable: {{ sub (add1 $.Values.replicasPerShard) (($.Values.podDisruptionBudget).maxUnavailable | default 1) | max 1 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: {{ $name }}, dunlin/shard: {{ quote . }}}
{{- end }}
---
# For pods whose shard is not known. One may go if that holds for all of them, and otherwise none.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: {{ $name }}}
    {{- with $shards }}
    matchExpressions: [{key: dunlin/shard, operator: NotIn, values: {{ toJson . }}}]
    {{- end }}
{{- end }}
