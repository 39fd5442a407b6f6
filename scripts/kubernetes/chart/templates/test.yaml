apiVersion: v1
kind: Pod
metadata:
  name: {{ include "dunlin.name" . }}-test
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "dunlin.jobMetadata" (dict "root" . "annotations" $hook) | nindent 2 }}
spec:
  {{- $auto := ternary "false" "auto" (empty (include "dunlin.canFailOver" .)) }}
  {{- $required := ternary (.Values.spread).required $auto (kindIs "bool" (.Values.spread).required) }}
  {{- $env := dict "MUST_SURVIVE" $required "SHARDS" .Values.shards "REPLICAS" .Values.replicasPerShard }}
  {{- $spec := include "dunlin.jobSpec" (dict "root" . "name" "test" "script" (.Files.Get "files/test.sh") "env" $env "avoidsServers" true) | fromYaml }}
  {{- $cordoned := dict "key" "node.kubernetes.io/unschedulable" "operator" "Exists" "effect" "NoSchedule" }}
  {{- set $spec "tolerations" (append .Values.tolerations $cordoned) | toYaml | nindent 2 }}
