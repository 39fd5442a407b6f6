{{/* The template of the servers' pods. Takes a dict: root, revision. */}}
{{- define "dunlin.serverPod" -}}
{{- $revision := .revision -}}
{{- with .root -}}
{{- $name := include "dunlin.name" . -}}
{{- $files := pick (include "dunlin.files" . | fromYaml) "dunlin.conf" "users" "has-cluster-secret" "access" "configure" "follow" -}}
{{- $parts := printf "%s-%s" (include "dunlin.placement" .) (include "dunlin.runtime" .) -}}
metadata:
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
    app: {{ $name }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    kubectl.kubernetes.io/default-container: dunlin
    checksum/config: {{ toJson $files | sha256sum }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "dunlin.pod" . | nindent 2 }}
  serviceAccountName: {{ $name }}
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  affinity:
    {{- with .Values.affinity }}{{ toYaml . | nindent 4 }}{{ else }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app: {{ $name }}}
    {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}{{ toYaml . | nindent 4 }}{{ else }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {app: {{ $name }}}
    {{- end }}
  initContainers:
    - name: configure
      {{- include "dunlin.container" . | nindent 6 }}
      command: [sh, /etc/dunlin/configure]
      workingDir: /data
      env:
        - {name: SERVICE, value: {{ $name }}}
        - {name: CLUSTER_DOMAIN, value: {{ .Values.clusterDomain }}}
        - {name: MAXMEMORY_PERCENT, value: {{ .Values.maxmemoryPercent | quote }}}
        - {name: MEMORY_LIMIT, valueFrom: {resourceFieldRef: {containerName: dunlin, resource: limits.memory}}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      # The server's own, so that this container changes neither the pod's limits nor its QoS class.
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        {{- include "dunlin.mounts" . | nindent 8 }}
        - {name: run, mountPath: /run/dunlin}
        - {name: data, mountPath: /data}
        {{- if .Values.zoneLookup }}
        - {name: zone, mountPath: /var/run/secrets/zone, readOnly: true}
        {{- end }}
  containers:
    - name: dunlin
      {{- include "dunlin.container" . | nindent 6 }}
      command: [dunlin-server, /run/dunlin/dunlin.conf, --pidfile, /run/dunlin/{{ $revision }}-{{ $parts }}.pid]
      ports:
        - {name: clients, containerPort: 6379}
        - {name: bus, containerPort: 16379}
        - {name: metrics, containerPort: 9121}
        {{- if (.Values.forwarding).enabled }}
        - {name: forwarding, containerPort: 6380}
        {{- end }}
      # /livez also answers while a large data set loads.
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 2
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        {{- include "dunlin.mounts" . | nindent 8 }}
        - {name: run, mountPath: /run/dunlin}
        - {name: data, mountPath: /data}
    - name: access
      {{- include "dunlin.container" . | nindent 6 }}
      command: [sh, /etc/dunlin/follow]
      env:
        - {name: SERVICE, value: {{ $name }}}
      resources:
        {{- if .Values.accessResources }}
        {{- toYaml .Values.accessResources | nindent 8 }}
        {{- else if .Values.resources.limits.cpu }}
        limits: {cpu: 100m, memory: 64Mi}
        {{- else }}
        requests: {cpu: 10m}
        limits: {memory: 64Mi}
        {{- end }}
      volumeMounts:
        {{- include "dunlin.mounts" . | nindent 8 }}
        - {name: run, mountPath: /run/dunlin}
        - {name: data, mountPath: /data}
  volumes:
    {{- include "dunlin.volumes" . | nindent 4 }}
    - name: run
      emptyDir: {medium: Memory, sizeLimit: 4Mi}
    {{- if .Values.zoneLookup }}
    - name: zone
      projected:
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 600}
          - configMap: {name: kube-root-ca.crt}
    {{- end }}
{{- end -}}
{{- end -}}
