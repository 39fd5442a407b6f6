apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dunlin.name" . }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
data:
  dunlin.conf: | {{- include "dunlin.conf" . | nindent 4 }}
  shape.conf: |
    cluster-bootstrap-expect {{ include "dunlin.podCount" . }}
    cluster-bootstrap-replicas {{ .Values.replicasPerShard }}
  users: {{ include "dunlin.users" . | quote }}
  release: {{ include "dunlin.release" . | quote }}
  configure: | {{- .Files.Get "files/configure.sh" | trim | nindent 4 }}
  cli: | {{- .Files.Get "files/cli.sh" | trim | nindent 4 }}
