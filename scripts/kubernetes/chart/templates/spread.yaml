{{- if include "dunlin.spreads" . }}
{{- $name := printf "%s-spread" (include "dunlin.name" .) -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" . "annotations" (include "dunlin.lastWave" . | fromYaml)) | nindent 2 }}
spec:
  schedule: {{ (.Values.spread).schedule | default "*/2 * * * *" | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 0
      # A Job that can't start or end would hold back all later ones.
      activeDeadlineSeconds: {{ mul 3 .Values.reshape.waitSeconds }}
      template:
        metadata: {{- include "dunlin.jobMetadata" (dict "root" .) | nindent 10 }}
        spec:
          {{- $env := dict "SHARDS" .Values.shards "REPLICAS" .Values.replicasPerShard "WAIT_SECONDS" .Values.reshape.waitSeconds }}
          {{- include "dunlin.jobSpec" (dict "root" . "name" "spread" "script" (.Files.Get "files/spread.sh") "env" $env
            "avoidsServers" true "account" $name) | nindent 10 }}
{{- end }}
