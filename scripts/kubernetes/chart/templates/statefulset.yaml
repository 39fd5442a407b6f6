{{- $name := include "dunlin.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" . "annotations" (dict "dunlin/replicas-per-shard" (toString .Values.replicasPerShard))) | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ include "dunlin.podCount" . }}
  # The first start needs all pods at once. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template: {{- include "dunlin.serverPod" (dict "root" . "revision" (include "dunlin.revision" .)) | nindent 4 }}
  {{- if not (include "dunlin.isCache" .) }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- include "dunlin.claimMetadata" .Values.persistence | indent 8 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
  {{- end }}
