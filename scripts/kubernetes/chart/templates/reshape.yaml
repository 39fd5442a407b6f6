# One Job for all hooks: Helm deletes a run that has outlasted its upgrade before it starts the next, so two shapes never compete.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "dunlin.name" . }}-reshape
  labels: {{- include "dunlin.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,pre-upgrade,post-upgrade,pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "dunlin.jobLabels" . | nindent 8 }}
    spec:
      {{- $env := dict "RELEASE" (include "dunlin.release" .) "SHARDS" .Values.shards "REPLICAS" .Values.replicasPerShard
        "THRESHOLD" .Values.reshape.thresholdPercent "WAIT_SECONDS" .Values.reshape.waitSeconds }}
      {{- include "dunlin.jobSpec" (dict "root" . "name" "reshape" "script" (.Files.Get "files/reshape.sh") "env" $env "optional" true)
        | nindent 6 }}
