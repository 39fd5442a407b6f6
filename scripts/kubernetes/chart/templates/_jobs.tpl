{{/* The metadata of a pod that runs a script. Its `app` differs from the servers', so that no service or budget counts it.
Takes a dict: root, and optionally annotations. */}}
{{- define "dunlin.jobMetadata" -}}
{{- $values := .root.Values -}}
labels:
  {{- include "dunlin.labels" .root | nindent 2 }}
  app: {{ include "dunlin.name" .root }}-job
  {{- with merge dict ($values.jobLabels | default dict) $values.podLabels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with merge dict (.annotations | default dict) ($values.jobAnnotations | default dict) $values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The spec of such a pod. Takes a dict: root, name, script, env, and these flags:
backups: it gets their volume and the bucket.
early: it runs before the release is applied, and has the new files in its annotations. */}}
{{- define "dunlin.jobSpec" -}}
{{- $s3 := and .backups (.root.Values.backup.s3).bucket .root.Values.backup.s3 -}}
restartPolicy: Never
{{ include "dunlin.pod" .root }}
containers:
  - name: {{ .name }}
    {{- include "dunlin.container" .root | nindent 4 }}
    command:
      - sh
      - -c
      - |
        . /etc/dunlin/job
        {{- if .backups }}
        . /etc/dunlin/store
        {{- end }}
        {{- .script | trimPrefix "#!/bin/sh" | trim | nindent 8 }}
    env:
      - {name: SERVICE, value: {{ include "dunlin.name" .root }}}
      {{- range $name, $value := .env }}
      - {name: {{ $name }}, value: {{ $value | toString | quote }}}
      {{- end }}
      {{- if $s3 }}
      {{- $path := $s3.path | default (printf "%s/%s" .root.Release.Namespace (include "dunlin.name" .root)) }}
      - {name: BUCKET, value: {{ printf ":s3:%s/%s" $s3.bucket $path | clean | quote }}}
      {{- $env := dict "RCLONE_CONFIG" "/dev/null" "RCLONE_S3_PROVIDER" "Other" "RCLONE_S3_ENDPOINT" $s3.endpoint
        "RCLONE_S3_REGION" ($s3.region | default "") "RCLONE_S3_NO_CHECK_BUCKET" "true" }}
      {{- range $name, $value := merge dict ($s3.env | default dict) $env }}
      - {name: {{ $name }}, value: {{ quote $value }}}
      {{- end }}
      {{- range list "ACCESS_KEY_ID" "SECRET_ACCESS_KEY" }}
      - {name: RCLONE_S3_{{ . }}, valueFrom: {secretKeyRef: {name: {{ quote $s3.existingSecret }}, key: AWS_{{ . }}}}}
      {{- end }}
      {{- else if .backups }}
      - {name: BUCKET, value: ""}
      {{- end }}
    resources: {{- toYaml .root.Values.jobResources | nindent 6 }}
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
      {{- include "dunlin.mounts" .root | nindent 6 }}
      {{- if .early }}
      - {name: deployed, mountPath: /etc/deployed, readOnly: true}
      - {name: run, mountPath: /run/dunlin}
      - {name: data, mountPath: /data}
      {{- end }}
      {{- if .backups }}
      - {name: backups, mountPath: /backups}
      {{- end }}
      {{- if $s3 }}
      - {name: s3, mountPath: /var/run/secrets/s3, readOnly: true}
      {{- end }}
volumes:
  {{- if .early }}
  - name: chart
    downwardAPI:
      defaultMode: 0555
      items:
        {{- range $file, $_ := include "dunlin.files" .root | fromYaml }}
        - {path: {{ $file }}, fieldRef: {fieldPath: "metadata.annotations['dunlin/{{ $file }}']"}}
        {{- end }}
  - name: deployed
    configMap: {name: {{ include "dunlin.name" .root }}, optional: true}
  - {name: run, emptyDir: {medium: Memory}}
  - {name: data, emptyDir: {}}
  {{- include "dunlin.secretVolumes" (dict "root" .root "optional" true) | nindent 2 }}
  {{- else }}
  {{- include "dunlin.volumes" .root | nindent 2 }}
  {{- end }}
  {{- if .backups }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ include "dunlin.backupClaim" .root | quote }}}
  {{- end }}
  {{- if $s3 }}
  - name: s3
    secret: {secretName: {{ quote $s3.existingSecret }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
  {{- end }}
{{- end -}}
