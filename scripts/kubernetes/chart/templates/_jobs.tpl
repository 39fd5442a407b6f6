{{/* The metadata of a pod that runs a script. Its `app` differs from the servers', so that no service or budget counts it.
Takes a dict: root, and optionally labels and annotations. */}}
{{- define "dunlin.jobMetadata" -}}
{{- $values := .root.Values -}}
{{- $labels := merge (dict "app" (printf "%s-job" (include "dunlin.name" .root))) (.labels | default dict)
  ($values.jobLabels | default dict) $values.podLabels -}}
{{- $annotations := merge dict (.annotations | default dict) ($values.jobAnnotations | default dict) $values.podAnnotations -}}
{{- include "dunlin.metadata" (dict "root" .root "labels" $labels "annotations" $annotations) -}}
{{- end -}}

{{/* Not empty if the Jobs reach a bucket by their pod's identity. Takes a dict: root, s3. */}}
{{- define "dunlin.usesIdentity" -}}
{{- if and .s3.bucket (or (not .s3.existingSecret) (values (.root.Values.backup.serviceAccount | default dict) | compact)) }}true{{ end -}}
{{- end -}}

{{/* The settings of the bucket from which the restore Job reads. */}}
{{- define "dunlin.restoreS3" -}}
{{- if not .Values.restore.existingClaim }}
{{- merge dict (deepCopy (.Values.restore.s3 | default dict)) (deepCopy (.Values.backup.s3 | default dict)) | toYaml }}
{{- end }}
{{- end -}}

{{/* Not empty if the restore Job reads from a place that is named for it. */}}
{{- define "dunlin.restoresFromElsewhere" -}}
{{- if or .Values.restore.existingClaim (values (.Values.restore.s3 | default dict) | compact) }}true{{ end -}}
{{- end -}}

{{/* The installation whose backups or archive the restore Job reads: see restore.sh. */}}
{{- define "dunlin.madeBy" -}}
{{- .Values.restore.installation | default (ternary "own" "any" (empty (include "dunlin.restoresFromElsewhere" .))) -}}
{{- end -}}

{{/* Not empty if the values ask for an archive, or for a moment of one. */}}
{{- define "dunlin.readsArchive" -}}
{{- $restore := .Values.restore -}}
{{- if and (include "dunlin.restoreS3" . | fromYaml).bucket (or (.Values.backup.archive).enabled $restore.at $restore.before) }}true{{ end -}}
{{- end -}}

{{/* A Job replays an archive in a server of its own, so its memory limit is at least that of a shard. */}}
{{- define "dunlin.restoreResources" -}}
{{- $resources := deepCopy .Values.jobResources -}}
{{- $own := ($resources.limits).memory -}}
{{- $shard := .Values.resources.limits.memory -}}
{{- if and (include "dunlin.readsArchive" .) $own (lt (include "dunlin.bytes" $own | int64) (include "dunlin.bytes" $shard | int64)) -}}
{{- $_ := set $resources.limits "memory" $shard -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end -}}

{{/* The environment in which rclone reaches a bucket. Takes a dict: root, s3. */}}
{{- define "dunlin.bucketEnv" -}}
{{- $s3 := .s3 -}}
{{- $usesIdentity := not (empty (include "dunlin.usesIdentity" .)) -}}
{{- $path := $s3.path | default (printf "%s/%s" .root.Release.Namespace (include "dunlin.name" .root)) -}}
- {name: BUCKET, value: {{ printf ":s3:%s/%s" $s3.bucket $path | clean | quote }}}
{{- /* The ETag of an encrypted object is not its MD5. A backup is read back instead, and a restore checks the manifest's SHA-256. */}}
{{- $env := dict "RCLONE_CONFIG" "/dev/null" "RCLONE_S3_PROVIDER" "Other" "RCLONE_S3_ENDPOINT" $s3.endpoint
  "RCLONE_S3_REGION" ($s3.region | default "") "RCLONE_S3_NO_CHECK_BUCKET" "true"
  "RCLONE_IGNORE_CHECKSUM" "true" "RCLONE_S3_USE_MULTIPART_ETAG" "false" }}
{{- /* A pod without an identity must fail, and not act with the role of its machine. */}}
{{- $_ := set $env "AWS_EC2_METADATA_DISABLED" "true" }}
{{- if $usesIdentity }}
{{- $_ := set $env "RCLONE_S3_ENV_AUTH" (toString $usesIdentity) }}
{{- /* rclone 1.60 asks the endpoint for the role's keys, too. AWS has another host for that, which rclone finds by the region. */}}
{{- $aws := "^https://s3[.-]?([a-z]+(-[a-z]+)+-[0-9]+)?\\.amazonaws\\.com/?$" }}
{{- if regexMatch $aws $s3.endpoint }}
{{- $_ := set $env "RCLONE_S3_REGION" ($s3.region | default (regexReplaceAll $aws $s3.endpoint "${1}")) }}
{{- $_ := unset $env "RCLONE_S3_ENDPOINT" }}
{{- end }}
{{- end }}
{{- range $name, $value := merge dict ($s3.env | default dict) $env }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- if $s3.existingSecret }}
{{- range $key, $isOptional := dict "ACCESS_KEY_ID" $usesIdentity "SECRET_ACCESS_KEY" $usesIdentity "SESSION_TOKEN" true }}
{{- if not (hasKey ($s3.env | default dict) (print "RCLONE_S3_" $key)) }}
- name: RCLONE_S3_{{ $key }}
  valueFrom: {secretKeyRef: {name: {{ quote $s3.existingSecret }}, key: AWS_{{ $key }}, optional: {{ $isOptional }}}}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The spec of a pod that runs a script. Takes a dict: root, name, script, env, and optionally:
claim: the name of the claim with backups.
s3: the settings of the bucket. Without a claim, /backups is then scratch space.
avoidsServers: it runs on the machine that a server would get, and knows its name.
account: the service account with which it calls the Kubernetes API.
resources, restartPolicy: instead of jobResources and Never.
early: it runs before the release is applied, and has the new files in its annotations. */}}
{{- define "dunlin.jobSpec" -}}
{{- $s3 := ternary .s3 dict (not (empty (.s3).bucket)) -}}
{{- $bucket := dict "root" .root "s3" $s3 -}}
{{- $backups := or .claim $s3 -}}
{{- /* The trial server needs the files that `config` names. */ -}}
{{- $extras := ternary (include "dunlin.extras" .root | fromYaml) dict (not (empty .early)) -}}
restartPolicy: {{ .restartPolicy | default "Never" }}
{{- with .account }}
serviceAccountName: {{ . }}
{{- end }}
{{- $affinity := pick .root.Values.affinity "nodeAffinity" }}
{{- if .avoidsServers }}
{{- /* The scheduler also keeps servers away from this pod, by the same weight. */}}
{{- $affinity = merge $affinity (include "dunlin.avoidServers" (dict "root" .root "weight" 1) | fromYaml) }}
{{- end }}
{{- with $affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- if include "dunlin.usesIdentity" $bucket }}
serviceAccountName: {{ (.root.Values.backup.serviceAccount).name | default (printf "%s-backup" (include "dunlin.name" .root)) | quote }}
{{- end }}
{{ include "dunlin.pod" .root }}
containers:
  - name: {{ .name }}
    {{- include "dunlin.container" .root | nindent 4 }}
    command:
      - sh
      - -c
      - |
        . /etc/dunlin/job
        {{- if $backups }}
        . /etc/dunlin/store
        {{- end }}
        {{- .script | trimPrefix "#!/bin/sh" | trim | nindent 8 }}
    env:
      - {name: SERVICE, value: {{ include "dunlin.name" .root }}}
      {{- range $name, $value := .env }}
      - {name: {{ $name }}, value: {{ $value | toString | quote }}}
      {{- end }}
      {{- if .avoidsServers }}
      - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      {{- end }}
      {{- if or $backups .account }}
      - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      {{- end }}
      {{- if $s3 }}
      {{- include "dunlin.bucketEnv" $bucket | nindent 6 }}
      {{- else if .claim }}
      - {name: BUCKET, value: ""}
      {{- end }}
    resources: {{- .resources | default .root.Values.jobResources | toYaml | nindent 6 }}
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
      {{- include "dunlin.mounts" .root | nindent 6 }}
      {{- if .early }}
      - {name: deployed, mountPath: /etc/deployed, readOnly: true}
      - {name: run, mountPath: /run/dunlin}
      - {name: data, mountPath: /data}
      {{- end }}
      {{- if $backups }}
      - {name: backups, mountPath: /backups}
      {{- end }}
      {{- if $s3.existingSecret }}
      - {name: s3, mountPath: /var/run/secrets/s3, readOnly: true}
      {{- end }}
      {{- if .account }}
      - {name: api, mountPath: /var/run/secrets/api, readOnly: true}
      {{- end }}
      {{- with $extras.mounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  {{- if .account }}{{ include "dunlin.apiVolume" .root | nindent 2 }}{{ end }}
  {{- range $extras.volumes }}
  {{- /* A claim may be bound to a server's machine, and a ConfigMap or Secret may come with this upgrade. */}}
  {{- with or .configMap .secret }}{{ $_ := set . "optional" true }}{{ end }}
  - {{ ternary (dict "name" .name "emptyDir" dict) . (hasKey . "persistentVolumeClaim") | toJson }}
  {{- end }}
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
  {{- if .claim }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ quote .claim }}}
  {{- else if $s3 }}
  - name: backups
    {{- .root.Values.backup.scratchVolume | default (dict "emptyDir" dict) | toYaml | nindent 4 }}
  {{- end }}
  {{- if $s3.existingSecret }}
  - name: s3
    secret: {secretName: {{ quote $s3.existingSecret }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
  {{- end }}
{{- end -}}

{{/* Argo CD counts a CronJob whose last run failed as degraded, and ends a sync there. So nothing may follow this wave. */}}
{{- define "dunlin.lastWave" -}}
argocd.argoproj.io/sync-wave: "2"
argocd.argoproj.io/ignore-healthcheck: "true"
{{- end -}}
