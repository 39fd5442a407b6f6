{{- $name := include "dunlin.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ include "dunlin.podCount" . }}
  # The first start needs all pods at once. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template: {{- include "dunlin.serverPod" (dict "root" . "revision" (include "dunlin.revision" .)) | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  # A primary and its replica must not go together.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: {{ $name }}}
