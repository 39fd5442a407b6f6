apiVersion: v1
kind: Pod
metadata:
  name: {{ include "dunlin.name" . }}-test
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "dunlin.jobMetadata" (dict "root" . "annotations" $hook) | nindent 2 }}
spec:
  {{- $env := dict "SHARDS" .Values.shards "REPLICAS" .Values.replicasPerShard }}
  {{- include "dunlin.jobSpec" (dict "root" . "name" "test" "script" (.Files.Get "files/test.sh") "env" $env) | nindent 2 }}
