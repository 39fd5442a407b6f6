{{- if .Values.backup.enabled }}
{{- $name := include "dunlin.name" . -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      {{- if (.Values.backup.s3).bucket }}
      podFailurePolicy:
        rules: [{action: FailJob, onExitCodes: {containerName: backup, operator: In, values: [3]}}]
      {{- end }}
      # A Job that can't start would hold back all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata: {{- include "dunlin.jobMetadata" (dict "root" .) | nindent 10 }}
        spec:
          {{- $env := dict "KEEP" .Values.backup.keep "PAUSE_MS" .Values.backup.pauseMs }}
          {{- include "dunlin.jobSpec" (dict "root" . "name" "backup" "script" (.Files.Get "files/backup.sh") "env" $env "backups" true)
            | nindent 10 }}
---
# Never runs by itself: kubectl create job restore --from cronjob/{{ $name }}-restore
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-restore
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  schedule: "0 0 31 2 *"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata: {{- include "dunlin.jobMetadata" (dict "root" .) | nindent 10 }}
        spec:
          {{- $env := dict "BACKUP" .Values.restore.backup "ON_CONFLICT" .Values.restore.onConflict }}
          {{- $_ := set $env "PLAN" (.Values.restore.plan | default false) }}
          {{- $_ := set $env "PARTIAL" (.Values.restore.partial | default false) }}
          {{- include "dunlin.jobSpec" (dict "root" . "name" "restore" "script" (.Files.Get "files/restore.sh") "env" $env "backups" true)
            | nindent 10 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "dunlin.backupClaim" . }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
{{- if ne (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "dunlin.backupClaim" .) | dig "status" "phase" "") "Bound" }}
{{- $metadata := include "dunlin.jobMetadata" (dict "root" .) }}
{{- $spec := include "dunlin.jobSpec" (dict "root" . "name" "check" "script" "test -w /backups" "backups" true) }}
---
# Most storage classes bind a claim when a pod first uses it, and `helm install --wait` waits for that.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job can't be changed, so another content needs another name.
  name: {{ $name }}-backup-volume-{{ print $metadata $spec | sha256sum | trunc 8 }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  # No ttlSecondsAfterFinished: a tool that keeps the release in sync would run the Job again and again.
  template:
    metadata: {{- $metadata | nindent 6 }}
    spec: {{- $spec | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
