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
  {{- include "dunlin.jobSpec" (dict "root" . "name" "test" "script" (.Files.Get "files/test.sh") "env" $env "avoidsServers" true) | nindent 2 }}
