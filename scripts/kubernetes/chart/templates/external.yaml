{{- $type := include "dunlin.externalType" . }}
{{- $external := .Values.externalAccess }}
{{- range $number := until (ternary 0 (include "dunlin.podCount" . | int) (empty $type)) }}
{{- $pod := printf "%s-%d" (include "dunlin.name" $) $number }}
{{- $annotations := $external.annotations | default dict | toJson | replace "{pod}" $pod | fromJson }}
{{- with $external.domain }}
{{- $annotations = merge $annotations (dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod .)) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  {{- include "dunlin.metadata" (dict "root" $ "labels" $external.labels "annotations" $annotations) | nindent 2 }}
spec:
  type: {{ $type }}
  {{- range $key, $value := pick $external "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  # The cluster decides which pod a client needs.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    - name: clients
      port: 6379
      appProtocol: tcp
      targetPort: external
      {{- with $external.firstNodePort }}
      nodePort: {{ add . $number }}
      {{- end }}
{{- end }}
