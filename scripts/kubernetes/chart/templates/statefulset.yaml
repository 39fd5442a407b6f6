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
  template:
    metadata:
      labels:
        {{- include "dunlin.labels" . | nindent 8 }}
        app: {{ $name }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        kubectl.kubernetes.io/default-container: dunlin
        checksum/config: {{ print (include "dunlin.conf" .) (include "dunlin.users" .) (.Files.Get "files/configure.sh") | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "dunlin.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- with .Values.affinity }}{{ toYaml . | nindent 8 }}{{ else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $name }}}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}{{ toYaml . | nindent 8 }}{{ else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
        {{- end }}
      initContainers:
        - name: configure
          {{- include "dunlin.container" . | nindent 10 }}
          command: [sh, /etc/dunlin/configure]
          env:
            - {name: SERVICE, value: {{ $name }}}
            - {name: CLUSTER_DOMAIN, value: {{ .Values.clusterDomain }}}
            - {name: MAXMEMORY_PERCENT, value: {{ .Values.maxmemoryPercent | quote }}}
            - {name: MEMORY_LIMIT, valueFrom: {resourceFieldRef: {containerName: dunlin, resource: limits.memory}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          # The server's own, so that this container changes neither the pod's limits nor its QoS class.
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "dunlin.mounts" . | nindent 12 }}
            - {name: run, mountPath: /run/dunlin}
            {{- if .Values.zoneLookup }}
            - {name: zone, mountPath: /var/run/secrets/zone, readOnly: true}
            {{- end }}
      containers:
        - name: dunlin
          {{- include "dunlin.container" . | nindent 10 }}
          command: [dunlin-server, /run/dunlin/dunlin.conf]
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "dunlin.mounts" . | nindent 12 }}
            - {name: run, mountPath: /run/dunlin}
            - {name: data, mountPath: /data}
      volumes:
        {{- include "dunlin.volumes" (dict "root" . "optional" false) | nindent 8 }}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        {{- if .Values.zoneLookup }}
        - name: zone
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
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
  selector:
    matchLabels: {app: {{ $name }}}
