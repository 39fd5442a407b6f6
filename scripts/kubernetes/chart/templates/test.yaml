apiVersion: v1
kind: Pod
metadata:
  name: {{ include "dunlin.name" . }}-test
  labels: {{- include "dunlin.jobLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- $env := dict "SHARDS" .Values.shards "REPLICAS" .Values.replicasPerShard }}
  {{- include "dunlin.jobSpec" (dict "root" . "name" "test" "script" (.Files.Get "files/test.sh") "env" $env) | nindent 2 }}
