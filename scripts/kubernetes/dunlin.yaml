# A Dunlin cluster on Kubernetes: kubectl apply -f dunlin.yaml
#
# Six pods form a cluster with three primaries and a replica for each, by themselves. What happens when pods restart, move
# or are added is told in docs/guides/kubernetes.md. For another size change `replicas` and `cluster-bootstrap-expect` before the
# first start. The image has dunlin-server and dunlin-cli in its PATH.
apiVersion: v1
kind: Service
metadata:
  name: dunlin
  labels: {app: dunlin}
spec:
  clusterIP: None
  # The nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: dunlin}
  ports:
    - {name: clients, port: 6379}
    - {name: bus, port: 16379}
    - {name: metrics, port: 9121}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: dunlin
data:
  dunlin.conf: |
    port 6379
    protected-mode no
    dir /data
    appendonly yes
    cluster-enabled yes
    # The name of the service above: it has the addresses of all pods.
    cluster-seeds dunlin
    cluster-bootstrap-expect 6
    cluster-bootstrap-replicas 1
    cluster-node-timeout 5000
    # A primary that is told to end hands its slots over to its replica first.
    shutdown-on-sigterm failover
    metrics-port 9121
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dunlin
spec:
  serviceName: dunlin
  replicas: 6
  # The first start needs all of them at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: dunlin}
  template:
    metadata:
      labels: {app: dunlin}
    spec:
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: dunlin}
      containers:
        - name: dunlin
          image: dunlin:latest
          command: [dunlin-server, /etc/dunlin/dunlin.conf]
          args: [--cluster-announce-hostname, $(POD_NAME).dunlin, --cluster-announce-human-nodename, $(POD_NAME)]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: clients, containerPort: 6379}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          # Loading a large data set takes time, and the process is alive meanwhile.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/dunlin}
      volumes:
        - name: config
          configMap: {name: dunlin}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin
spec:
  # One at a time: a primary and its replica must not go together.
  maxUnavailable: 1
  selector:
    matchLabels: {app: dunlin}
