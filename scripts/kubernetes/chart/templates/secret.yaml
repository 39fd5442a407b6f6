{{- if not .Values.auth.existingSecret }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (include "dunlin.name" .)).data | default dict }}
{{- $missing := dict }}
{{- range $key, $_ := include "dunlin.authKeys" . | fromYaml }}
{{- if not (get $data $key) }}{{ $_ := set $missing $key (randAlphaNum 32 | b64enc) }}{{ end }}
{{- end }}
{{- if $missing }}
# A hook is no part of the release: a rollback brings no old password back, and nothing deletes the Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "dunlin.name" . }}
  {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "dunlin.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
data: {{- merge $missing $data | toYaml | nindent 2 }}
{{- end }}
{{- end }}
