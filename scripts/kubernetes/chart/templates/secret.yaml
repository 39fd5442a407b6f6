{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "dunlin.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "dunlin.name" . }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
data:
  password: {{ get $old "password" | default (randAlphaNum 32 | b64enc) | quote }}
  {{- range $name, $_ := .Values.auth.users }}
  user-{{ $name }}: {{ get $old (printf "user-%s" $name) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
