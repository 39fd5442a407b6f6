{{/* A service's name starts with a letter. A name that is cut ends with a hash, so that two releases never share one. */}}
{{- define "dunlin.name" -}}
{{- $name := ternary .Release.Name (printf "%s-dunlin" .Release.Name) (contains "dunlin" .Release.Name) | replace "." "-" -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = printf "dunlin-%s" .Release.Name | replace "." "-" }}{{ end -}}
{{- if gt (len $name) 36 }}{{ $name = printf "%s-%s" (trunc 29 $name | trimSuffix "-") (sha256sum .Release.Name | trunc 6) }}{{ end -}}
{{- .Values.fullnameOverride | default $name -}}
{{- end -}}

{{- define "dunlin.podCount" -}}
{{- mul .Values.shards (add1 .Values.replicasPerShard) -}}
{{- end -}}

{{/* A quantity such as 1.5Gi as a number. 0 if its unit is not one of bytes. */}}
{{- define "dunlin.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit | default 0) | ceil | int64 -}}
{{- end -}}

{{- define "dunlin.labels" -}}
app.kubernetes.io/name: dunlin
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The labels and annotations of any resource. Takes a dict: root, and optionally its own labels and annotations. */}}
{{- define "dunlin.metadata" -}}
labels:
  {{- merge (include "dunlin.labels" .root | fromYaml) (.labels | default dict) (.root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge dict (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The following are empty for no. After an upgrade with --reuse-values, the values that 0.3.0 lacks are missing. */}}
{{- define "dunlin.isCache" -}}
{{- if eq (toString .Values.persistence.enabled) "false" }}true{{ end -}}
{{- end -}}

{{- define "dunlin.hasBackups" -}}
{{- if and .Values.backup.enabled (or (not (include "dunlin.isCache" .)) (.Values.backup.s3).bucket .Values.backup.existingClaim) }}true{{ end -}}
{{- end -}}

{{- define "dunlin.hasRoles" -}}
{{- if ternary (.Values.rbac).create .Values.zoneLookup (kindIs "bool" (.Values.rbac).create) }}true{{ end -}}
{{- end -}}

{{- define "dunlin.canFailOver" -}}
{{- if and (ge (include "dunlin.podCount" . | int) 3) (gt (int .Values.replicasPerShard) 0) }}true{{ end -}}
{{- end -}}

{{- define "dunlin.spreads" -}}
{{- if and (include "dunlin.hasRoles" .) (include "dunlin.canFailOver" .) (ne (toString (.Values.spread).enabled) "false") }}true{{ end -}}
{{- end -}}

{{- define "dunlin.externalType" -}}
{{- if (.Values.externalAccess).enabled }}{{ .Values.externalAccess.type | default "LoadBalancer" }}{{ end -}}
{{- end -}}

{{- define "dunlin.authSecret" -}}
{{- .Values.auth.existingSecret | default (include "dunlin.name" .) -}}
{{- end -}}

{{/* The keys of that Secret, each with the name of its file in a pod. */}}
{{- define "dunlin.authKeys" -}}
{{ quote .Values.auth.passwordKey }}: password
{{- range $name, $_ := .Values.auth.users }}
user-{{ $name }}: user-{{ $name }}
{{- end }}
{{- end -}}

{{- define "dunlin.tlsSecret" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "dunlin.name" .)) -}}
{{- end -}}

{{/* Where the pods have their certificate; empty: they have none. The scripts use TLS if they find one in /var/run/secrets/tls,
which must wait until all servers accept TLS. */}}
{{- define "dunlin.tlsFolder" -}}
{{- if .Values.tls.enabled }}/var/run/secrets/tls{{ else if .Values.tls.transition }}/var/run/secrets/tls-transition{{ end -}}
{{- end -}}

{{/* Empty if the pods accept plain connections. */}}
{{- define "dunlin.requiresTls" -}}
{{- if and .Values.tls.enabled (not .Values.tls.transition) }}true{{ end -}}
{{- end -}}

{{/* The labels and annotations in a dict, as YAML. Empty if it has none. */}}
{{- define "dunlin.claimMetadata" -}}
{{- range $key, $value := pick . "labels" "annotations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "dunlin.backupClaim" -}}
{{- .Values.backup.existingClaim | default (printf "%s-backups" (include "dunlin.name" .)) -}}
{{- end -}}

{{/* `auto` leaves a release without a secret as it is, so that it can still be rolled back to a chart that sets none. */}}
{{- define "dunlin.hasClusterSecret" -}}
{{- $deployed := (lookup "v1" "ConfigMap" .Release.Namespace (include "dunlin.name" .)).data | default dict -}}
{{- if kindIs "bool" .Values.auth.clusterSecret -}}
{{ .Values.auth.clusterSecret }}
{{- else if or (empty $deployed) (and (eq (toString .Values.sharedState) "true") (not (include "dunlin.requiresTls" .)))
  (regexMatch "(?im)^\\s*cluster-secret\\s" (get $deployed "dunlin.conf")) -}}
true
{{- else -}}
{{ get $deployed "has-cluster-secret" | default "false" }}
{{- end -}}
{{- end -}}

{{/* The files of /etc/dunlin. */}}
{{- define "dunlin.files" -}}
dunlin.conf: | {{- include "dunlin.conf" . | nindent 2 }}
shape.conf: |
  cluster-bootstrap-expect {{ include "dunlin.podCount" . }}
  cluster-bootstrap-replicas {{ .Values.replicasPerShard }}
{{- range list "access" "api" "archives" "cli" "configure" "follow" "job" "leave" "members" "options" "reconfigure" "refill" "rejoin" "store" }}
{{ . }}: | {{- $.Files.Get (printf "files/%s.sh" .) | trim | nindent 2 }}
{{- end }}
users: {{ include "dunlin.users" . | quote }}
maxmemory-percent: {{ quote .Values.maxmemoryPercent }}
settings: {{ include "dunlin.settings" . | quote }}
has-cluster-secret: {{ include "dunlin.hasClusterSecret" . | quote }}
persistence: {{ printf "%s %s%s" (include "dunlin.bytes" .Values.persistence.size) .Values.persistence.storageClass
  (include "dunlin.claimMetadata" .Values.persistence) | quote }}
{{- end -}}

{{/* Changes with the users and the options. */}}
{{- define "dunlin.settings" -}}
{{- list (include "dunlin.conf" .) (include "dunlin.users" .) .Values.maxmemoryPercent | toJson | sha256sum | trunc 8 -}}
{{- end -}}

{{/* The part of the settings that needs a restart: all of them, if the container `access` lacks the commands to apply them. */}}
{{- define "dunlin.startSettings" -}}
{{- /* The end of a TLS transition restarts the pods, so that no plain connection outlasts it. */ -}}
{{- $live := without (append (.Files.Get "files/live-options" | splitList "\n") "user") "tls-transition" -}}
{{- range include "dunlin.conf" . | splitList "\n" -}}
{{- $name := regexFind "^(user\\s+default\\s|[^#\\s]*)" (trim . | lower) -}}
{{- if and $name (not (has $name $live)) }}{{ trim . | println }}{{ end -}}
{{- end -}}
{{- if regexMatch "(?im)^\\s*(aclfile|rename-command\\s+[\"']?(config|acl))\\b" .Values.config }}{{ include "dunlin.settings" . }}{{ end -}}
{{- end -}}

{{/* Changes exactly when the pods restart. The checks read it from each server's cluster-announce-deployment. */}}
{{- define "dunlin.revision" -}}
{{- include "dunlin.serverPod" (dict "root" . "revision" "") | sha256sum | trunc 12 -}}
{{- end -}}

{{/* Two parts of the revision, by which the checks recognise the repair of a pod that is pending, or can't start. */}}
{{- define "dunlin.placement" -}}
{{- pick .Values "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" "resources" "accessResources"
  "podLabels" "podAnnotations" "podSecurityContext" "securityContext"
  | merge (include "dunlin.extras" . | fromYaml) | toJson | sha256sum | trunc 8 -}}
{{- end -}}

{{- define "dunlin.runtime" -}}
{{- concat (list (omit .Values.image "tag") .Values.podSecurityContext .Values.securityContext)
  (include "dunlin.extras" . | fromYaml | list | compact) | toJson | sha256sum | trunc 8 -}}
{{- end -}}

{{/* The user's additions to the servers' pods. Charts know three of them by two names. */}}
{{- define "dunlin.extras" -}}
{{- range $part, $names := dict "containers" (list "extraContainers" "sidecars") "initContainers" (list "extraInitContainers" "initContainers")
  "env" (list "extraEnv" "extraEnvVars") "envFrom" (list "extraEnvFrom") "volumes" (list "extraVolumes") "mounts" (list "extraVolumeMounts") }}
{{- $all := list }}
{{- range $names }}{{ $all = concat $all (get $.Values . | default list) }}{{ end }}
{{- if eq $part "envFrom" }}
{{- with $.Values.extraEnvVarsCM }}{{ $all = append $all (dict "configMapRef" (dict "name" .)) }}{{ end }}
{{- with $.Values.extraEnvVarsSecret }}{{ $all = append $all (dict "secretRef" (dict "name" .)) }}{{ end }}
{{- end }}
{{- with $all }}
{{ $part }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The shape is not in here, so that changing it restarts no pod. */}}
{{- define "dunlin.conf" -}}
dir /data
{{- if include "dunlin.isCache" . }}
appendonly no
save ""
{{- else }}
appendonly yes
{{- end }}
metrics-port 9121
cluster-enabled yes
cluster-seeds {{ include "dunlin.name" . }}
cluster-node-timeout 5000
cluster-metadata-log yes
confirm-writes {{ ternary "yes" "no" .Values.confirmWrites }}
masteruser default
repl-diskless-sync-delay 0
shutdown-on-sigterm failover
{{- if kindIs "bool" .Values.sharedState }}
cluster-shared-state {{ ternary "yes" "no" .Values.sharedState }}
{{- end }}
{{- if (.Values.auditLog).enabled }}
audit-log-file stdout
{{- with .Values.auditLog.events }}
audit-log-events {{ join " " . }}
{{- end }}
{{- end }}
{{- if (.Values.forwarding).enabled }}
cluster-forwarding-port 6380
{{- end }}
{{- if include "dunlin.externalType" . }}
cluster-external-port 6381
{{- end }}
{{- with .Values.memoryBudgets }}
memory-budgets {{ join " " . | quote }}
{{- end }}
{{- with .Values.unshardedDatabases }}
{{- $count := 16 }}
{{- range . }}{{ $count = max $count (add1 .) }}{{ end }}
cluster-databases {{ $count }}
cluster-unsharded-databases {{ join " " . }}
{{- end }}
{{- if include "dunlin.tlsFolder" . }}
{{ ternary "tls-transition yes" "port 0" (empty (include "dunlin.requiresTls" .)) }}
tls-port 6379
{{- if .Values.tls.enabled }}
tls-cluster yes
tls-replication yes
{{- end }}
tls-cert-file {{ include "dunlin.tlsFolder" . }}/tls.crt
tls-key-file {{ include "dunlin.tlsFolder" . }}/tls.key
tls-ca-cert-file {{ include "dunlin.tlsFolder" . }}/ca.crt
tls-auth-clients {{ ternary "yes" "no" .Values.tls.authClients }}
tls-auto-reload-interval 60
cluster-preferred-endpoint-type hostname
{{- end }}
{{- with .Values.config }}
{{ . }}
{{- end }}
{{- end -}}

{{- define "dunlin.users" -}}
{{- range $name, $rules := .Values.auth.users -}}
{{ $name }} {{ $rules }}
{{ end -}}
{{- end -}}

{{/* What all pods have in common, what all containers have, and their mounts and volumes. */}}
{{- define "dunlin.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $context := deepCopy .Values.podSecurityContext }}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- /* OpenShift assigns the ids, and refuses the chart's default. */}}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if eq (get $context . | toString) "999" }}{{ $_ := unset $context . }}{{ end }}
{{- end }}
{{- end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Helm reads a number in a values file as a float, and would print the tag 20270131 with an exponent. */}}
{{- define "dunlin.image" -}}
{{- $tag := .Values.image.tag -}}
{{- $tag = ternary $tag (int64 $tag | toString) (kindIs "string" $tag) | default .Chart.AppVersion -}}
{{ .Values.image.repository }}{{ ternary "@" ":" (hasPrefix "sha256:" $tag) }}{{ $tag }}
{{- end -}}

{{- define "dunlin.container" -}}
image: {{ include "dunlin.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}

{{- define "dunlin.mounts" -}}
- {name: chart, mountPath: /etc/dunlin, readOnly: true}
- {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
{{- with include "dunlin.tlsFolder" . }}
- {name: tls, mountPath: {{ . }}, readOnly: true}
{{- end }}
{{- end -}}

{{/* Takes a dict: root, and optional (the pod may run before the release's resources exist). */}}
{{- define "dunlin.secretVolumes" -}}
{{- $secret := include "dunlin.authSecret" .root | quote -}}
- name: auth
  {{- if eq .root.Values.auth.passwordKey "password" }}
  secret: {secretName: {{ $secret }}, defaultMode: 0440, optional: {{ .optional }}}
  {{- else }}
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ $secret }}
          optional: true
          items:
            {{- range $key, $file := include "dunlin.authKeys" .root | fromYaml }}
            - {key: {{ quote $key }}, path: {{ $file }}}
            {{- end }}
            - {key: previous-password, path: previous-password}
            - {key: cluster-secret, path: cluster-secret}
  {{- end }}
{{- if include "dunlin.tlsFolder" .root }}
- name: tls
  secret: {secretName: {{ include "dunlin.tlsSecret" .root | quote }}, defaultMode: 0440, optional: {{ .optional }}}
{{- end }}
{{- end -}}

{{- define "dunlin.volumes" -}}
- name: chart
  configMap: {name: {{ include "dunlin.name" . }}, defaultMode: 0555}
{{ include "dunlin.secretVolumes" (dict "root" . "optional" false) }}
{{- end -}}

{{- define "dunlin.apiVolume" -}}
- name: api
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end -}}

{{/* Takes a dict: root, weight. */}}
{{- define "dunlin.avoidServers" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: {{ .weight }}
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app: {{ include "dunlin.name" .root }}}
{{- end -}}
