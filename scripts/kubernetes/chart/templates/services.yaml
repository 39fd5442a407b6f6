{{- $name := include "dunlin.name" . -}}
# The names of the pods. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
    app: {{ $name }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: clients, port: 6379}
    - {name: bus, port: 16379}
    - {name: metrics, port: 9121}
---
# One stable address for a client's first connection, served by the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-client
  labels: {{- include "dunlin.labels" . | nindent 4 }}
spec:
  selector: {app: {{ $name }}}
  ports:
    - {name: clients, port: 6379}
{{- if (.Values.forwarding).enabled }}
---
# For clients without cluster support. Any pod that is ready serves all keys.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-forwarding
  labels: {{- include "dunlin.labels" . | nindent 4 }}
  {{- with .Values.forwarding.serviceAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.forwarding.serviceType | default "ClusterIP" }}
  selector: {app: {{ $name }}}
  ports:
    # By name, so that a pod gets clients only when it has restarted with the port.
    - {name: clients, port: 6379, targetPort: forwarding}
{{- end }}
