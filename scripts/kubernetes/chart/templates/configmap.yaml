apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dunlin.name" . }}
  {{- include "dunlin.metadata" (dict "root" .) | nindent 2 }}
data: {{- include "dunlin.files" . | nindent 2 }}
  revision: {{ include "dunlin.revision" . | quote }}
