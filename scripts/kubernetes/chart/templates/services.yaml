{{- $name := include "dunlin.name" . -}}
# The names of the pods. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "dunlin.metadata" (dict "root" . "labels" (dict "app" $name)) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: clients, port: 6379, appProtocol: tcp}
    - {name: bus, port: 16379, appProtocol: tcp}
    - {name: metrics, port: 9121}
---
# One stable address for a client's first connection, served by the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-client
  {{- include "dunlin.metadata" (dict "root" . "labels" (.Values.service).labels "annotations" (.Values.service).annotations) | nindent 2 }}
spec:
  selector: {app: {{ $name }}}
  ports:
    - {name: clients, port: 6379, appProtocol: tcp}
{{- if (.Values.forwarding).enabled }}
---
# For clients without cluster support. Any pod that is ready serves all keys.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-forwarding
  {{- include "dunlin.metadata" (dict "root" . "annotations" .Values.forwarding.serviceAnnotations) | nindent 2 }}
spec:
  type: {{ .Values.forwarding.serviceType | default "ClusterIP" }}
  {{- with .Values.forwarding.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {app: {{ $name }}}
  ports:
    # By name, so that a pod gets clients only when it has restarted with the port.
    - {name: clients, port: 6379, appProtocol: tcp, targetPort: forwarding{{ with .Values.forwarding.nodePort }}, nodePort: {{ . }}{{ end }}}
{{- end }}
